//! The certificates of the TLS table.

use k8s_openapi::ByteString;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PublicKeyData as _,
    SigningKey as _,
};

/// A certificate in DER, and a key.
pub(super) struct Identity {
    pub(super) der: Vec<u8>,
    pub(super) key: KeyPair,
}

/// Returns the parameters of a certificate for one host.
pub(super) fn leaf(host: &str) -> CertificateParams {
    CertificateParams::new([host.to_owned()]).unwrap()
}

/// Returns the parameters of a certificate authority that is also valid for one host.
pub(super) fn authority(host: &str) -> CertificateParams {
    let mut params = leaf(host);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, "authority");
    params
}

/// Sets the years in which a certificate becomes valid and expires.
pub(super) fn valid(from: i32, until: i32, mut params: CertificateParams) -> CertificateParams {
    params.not_before = rcgen::date_time_ymd(from, 1, 1);
    params.not_after = rcgen::date_time_ymd(until, 1, 1);
    params
}

impl Identity {
    pub(super) fn self_signed(params: CertificateParams) -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let der = params.self_signed(&key).unwrap().der().to_vec();
        Self { der, key }
    }

    /// Issues a certificate. `self` must have been created from [`authority`].
    pub(super) fn issue(&self, params: CertificateParams) -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let issuer = Issuer::new(authority("issuer"), &self.key);
        let der = params.signed_by(&key, &issuer).unwrap().der().to_vec();
        Self { der, key }
    }

    /// Creates an X.509 version 1 certificate, which rcgen cannot: it has no version field and no extensions.
    pub(super) fn version_1() -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let sequence = |parts: &[&[u8]]| der(0x30, &parts.concat());
        let ecdsa_with_sha256 = sequence(&[&der(0x06, b"\x2a\x86\x48\xce\x3d\x04\x03\x02")]);
        let common_name = sequence(&[&der(0x06, b"\x55\x04\x03"), &der(0x0c, b"admin")]);
        let name = sequence(&[&der(0x31, &common_name)]);
        let validity = sequence(&[&der(0x17, b"200101000000Z"), &der(0x17, b"491231000000Z")]);
        let serial = der(0x02, &[1]);
        let public_key = key.subject_public_key_info();

        let signed = sequence(&[
            &serial,
            &ecdsa_with_sha256,
            &name,
            &validity,
            &name,
            &public_key,
        ]);
        let signature = der(0x03, &[vec![0], key.sign(&signed).unwrap()].concat());
        let der = sequence(&[&signed, &ecdsa_with_sha256, &signature]);
        Self { der, key }
    }

    /// Returns the same certificate with a key that does not belong to it.
    pub(super) fn with_wrong_key(&self) -> Self {
        Self {
            der: self.der.clone(),
            key: KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        }
    }

    pub(super) fn pem(&self) -> String {
        let base64 = serde_json::to_value(ByteString(self.der.clone())).unwrap();
        format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            base64.as_str().unwrap()
        )
    }
}

impl Clone for Identity {
    fn clone(&self) -> Self {
        Self {
            der: self.der.clone(),
            key: KeyPair::try_from(self.key.serialize_der()).unwrap(),
        }
    }
}

/// Encodes one DER value.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&header, content].concat()
}
