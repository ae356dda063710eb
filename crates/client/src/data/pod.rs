//! Pod-bound claims, which hold their slots for the lifetime of the pod that the process runs in.
//!
//! With a [`Pod`], claims carry `podRef`: the controller watches the pod, and there are no
//! renewals. The holder polls its claim instead, because the controller can revoke it while the
//! holder is still running, after a forced pod deletion or when the maximum hold time is reached.
//! The slots are freed one lease later, whether or not the holder has noticed.
//!
//! Claims without an id are named after the pod, the container and the keys, so that a restarted
//! container finds the claims that it left behind. `engine/name_lock.rs` ensures that no other
//! process is still using such a name.
//!
//! Tested with pod tokens in `tests/it/sdk/pods.rs` and `tests/it/chart/pod_clients.rs`.

use sha2::{Digest as _, Sha256};

use sluice_api::claim::{PodReference, SlotClaimSpec};

/// Number of hexadecimal hash digits in a claim name.
const HASH_DIGITS: usize = 24;
/// Environment variables for the pod name, the pod UID and the container name.
const VARIABLES: [&str; 3] = ["SLUICE_POD_NAME", "SLUICE_POD_UID", "SLUICE_CONTAINER"];

/// The pod and the container that a process runs in.
///
/// ```
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use sluice::client::{Client, Pod};
///
/// // In a pod whose manifest sets the variables:
/// let client = Client::builder().pod(Pod::from_env()?).connect().await?;
/// // The same without them:
/// let pod = Pod::new("worker-7f9c", "0b3e1a52-6f0e-4c1e-9d0a-0c7d5b2f1a10", "main");
/// # drop(pod);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    name: String,
    uid: String,
    container: String,
}

/// The environment does not identify the pod. Set the variables, or use [`Pod::new`].
///
/// ```
/// let unknown = sluice::client::Pod::from_env().unwrap_err();
/// assert!(unknown.to_string().contains("SLUICE_POD_NAME"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "failed to identify the pod: {0} is not set; in the pod's manifest, set SLUICE_POD_NAME and \
     SLUICE_POD_UID with the downward API (fieldRef metadata.name, metadata.uid), and set \
     SLUICE_CONTAINER to the container's name"
)]
pub struct PodUnknown(&'static str);

impl Pod {
    /// Identifies a pod in the client's namespace by name and UID, and the container that makes the
    /// requests. Containers of the same pod do not share claims.
    pub fn new(
        name: impl Into<String>,
        uid: impl Into<String>,
        container: impl Into<String>,
    ) -> Self {
        Self {
            name: name.into(),
            uid: uid.into(),
            container: container.into(),
        }
    }

    /// Reads `SLUICE_POD_NAME`, `SLUICE_POD_UID` and `SLUICE_CONTAINER`. There are no defaults,
    /// because containers with the same default name would take over each other's claims.
    pub fn from_env() -> Result<Self, PodUnknown> {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Self, PodUnknown> {
        let [name, uid, container] = VARIABLES;
        let given = |key: &'static str| variable(key).filter(|value| !value.is_empty());
        Ok(Self {
            name: given(name).ok_or(PodUnknown(name))?,
            uid: given(uid).ok_or(PodUnknown(uid))?,
            container: given(container).ok_or(PodUnknown(container))?,
        })
    }

    /// Returns the name of the pod.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns whether this container generated the claim's name, rather than the caller or another
    /// container.
    pub(crate) fn has_named(&self, claim: &str, spec: &SlotClaimSpec) -> bool {
        claim
            .strip_prefix(&self.claim_name(spec))
            .and_then(|rest| rest.strip_prefix('-'))
            .is_some_and(|number| number.parse::<u32>().is_ok())
            && spec.pod_ref.as_ref() == Some(&self.reference())
    }

    /// Returns the reference to this pod for a claim spec.
    pub(crate) fn reference(&self) -> PodReference {
        PodReference {
            name: self.name.clone(),
            uid: self.uid.clone(),
        }
    }

    /// Returns the name prefix of this container's claims for these keys. A numeric suffix
    /// distinguishes concurrent claims.
    ///
    /// The name does not depend on the slot counts, so a container that restarts with different
    /// counts still finds and releases its previous claim.
    pub(crate) fn claim_name(&self, spec: &SlotClaimSpec) -> String {
        let mut hash = Sha256::new();
        let mut add = |text: &str| {
            // The length prefix makes the encoding unambiguous.
            hash.update(text.len().to_le_bytes());
            hash.update(text.as_bytes());
        };

        add(&self.uid);
        add(&self.container);
        for slots in &spec.slots {
            add("limit");
            add(&slots.limit);
            add(slots.worker.as_deref().unwrap_or_default());
        }
        for lock in &spec.locks {
            add("lock");
            add(&lock.lock);
        }

        let digits = super::on_demand::hexadecimal(&hash.finalize());
        format!("pod-{}", digits.get(..HASH_DIGITS).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sluice_api::claim::ClaimSlots;

    fn spec(limit: &str, slots: i32) -> SlotClaimSpec {
        SlotClaimSpec {
            slots: vec![ClaimSlots {
                limit: limit.to_owned(),
                slots,
                worker: None,
                min_slots: None,
            }],
            ..SlotClaimSpec::default()
        }
    }

    #[test]
    fn claim_names_are_stable_and_unique_per_container() {
        let pod = |uid: &str, container: &str| Pod::new("p", uid, container);
        let name = pod("u", "a").claim_name(&spec("gpu", 1));
        assert_eq!(name, pod("u", "a").claim_name(&spec("gpu", 1)));
        assert_eq!(name.len(), "pod-".len() + HASH_DIGITS);
        assert_eq!(name, pod("u", "a").claim_name(&spec("gpu", 2)));
        let others = [
            pod("v", "a").claim_name(&spec("gpu", 1)),
            pod("u", "b").claim_name(&spec("gpu", 1)),
            pod("u", "a").claim_name(&spec("db", 1)),
            pod("ua", "").claim_name(&spec("gpu", 1)),
        ];
        for other in others {
            assert_ne!(name, other);
        }
    }

    #[test]
    fn container_recognizes_its_own_claims() {
        let (own, sidecar) = (Pod::new("p", "u", "a"), Pod::new("p", "u", "b"));
        let mut gpu = spec("gpu", 1);
        let name = own.claim_name(&gpu);
        assert!(
            !own.has_named(&format!("{name}-3"), &gpu),
            "the claim is not pod-bound"
        );
        gpu.pod_ref = Some(own.reference());
        assert!(own.has_named(&format!("{name}-3"), &gpu));
        assert!(!sidecar.has_named(&format!("{name}-3"), &gpu));
        for other in [name.as_str(), "mine", &format!("{name}-x")] {
            assert!(!own.has_named(other, &gpu), "{other}");
        }
    }

    #[test]
    fn pod_is_read_from_required_environment_variables() {
        let all = |name: &str| Some(name.to_lowercase());
        let pod = Pod::from_variables(all).unwrap();
        let named = Pod::new("sluice_pod_name", "sluice_pod_uid", "sluice_container");
        assert_eq!(pod, named);
        for missing in VARIABLES {
            let variable = |name: &str| (name != missing).then(|| "x".to_owned());
            let error = Pod::from_variables(variable).unwrap_err().to_string();
            assert!(error.contains(&format!("{missing} is not set")), "{error}");
            let empty = |name: &str| Some(if name == missing { "" } else { "x" }.to_owned());
            assert!(Pod::from_variables(empty).is_err());
        }
    }
}
