//! Downloads the official envtest archive, which contains etcd, kube-apiserver and kubectl.
//!
//! `tests/acceptance/demo.rs` tests this module against a loopback server.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use sha2::{Digest as _, Sha512};

use super::{REQUIRED_PROGRAMS, cache, progress};
use crate::error::{Error, Result};

const VERSION: &str = "v1.36.2";
const RELEASES: &str = "https://github.com/kubernetes-sigs/controller-tools/releases/download";

/// The size limit of an archive, in bytes.
const MAX_BYTES: u64 = 1 << 30;
/// How long a connection attempt, or a transfer below [`MIN_BYTES_PER_SECOND`], may last. A proxy that scans
/// the file can take half a minute to respond.
const STALL_SECONDS: u64 = 45;
const MIN_BYTES_PER_SECOND: u64 = 10_000;
/// The length of a SHA-512 digest, in hexadecimal digits.
const DIGEST_LENGTH: usize = 128;
/// The number of those digits in the name of a cache entry.
const KEY_DIGITS: usize = 16;

/// The location of an archive, and its expected checksum.
#[derive(Debug)]
pub(super) struct Archive {
    url: String,
    sha512: String,
}

impl Archive {
    /// Returns the archive that the environment names, or else the official one for this platform, if there is one.
    pub(super) fn select() -> Result<Option<Self>> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let official = Self::official(std::env::consts::OS, std::env::consts::ARCH);
        let Some(url) = variable("SLUICE_TESTENV_ARCHIVE_URL") else {
            return Ok(official);
        };

        let sha512 = variable("SLUICE_TESTENV_ARCHIVE_SHA512");
        let sha512 = sha512.or(official.map(|archive| archive.sha512));
        let sha512 = sha512.unwrap_or_default().to_lowercase();
        if sha512.len() != DIGEST_LENGTH || !sha512.chars().all(|it| it.is_ascii_hexdigit()) {
            return Err(Error::because(
                "use SLUICE_TESTENV_ARCHIVE_URL",
                "set SLUICE_TESTENV_ARCHIVE_SHA512 to the archive's checksum, in 128 hexadecimal digits",
            ));
        }
        Ok(Some(Self { url, sha512 }))
    }

    /// The checksums come from `envtest-releases.yaml` in kubernetes-sigs/controller-tools.
    fn official(os: &str, architecture: &str) -> Option<Self> {
        let (platform, sha512) = match (os, architecture) {
            ("linux", "x86_64") => (
                "linux-amd64",
                "ea743186c8a799f5cf8faf16969f86189d003cb7d130e0ac4b58789f1e5748dc\
                 f30ebe91c837a10d5ac415383da3e10b9e64d65785c938c23e739781cfb76f08",
            ),
            ("linux", "aarch64") => (
                "linux-arm64",
                "2d72ee985a8e262a3c57dc9f7f0fd891f6a8c7bf7ebaa2db6dc6d8eac8ae2818\
                 1afe51c1f368b67756cdb40b10de9b205609e1726e5f27f7c6d824dd9c6649ac",
            ),
            ("macos", "x86_64") => (
                "darwin-amd64",
                "b4fe9f973cd1992e3880f8b230ed32c0c243b83371591e3e3315f4404df2cdbe\
                 f8ee94eeb9bb245b7e5feb987d5c4a76c43e0877654ab73f00d7bbc2b9984514",
            ),
            ("macos", "aarch64") => (
                "darwin-arm64",
                "9278f9e5af556b2f1f2d139769c1f0d717c7b4426917fdebdba898bcb725a916\
                 e4910d6160886194ff9be9589ea7c5c32c2b8ae0754703874b7c8ba8ddfc41ce",
            ),
            _ => return None,
        };
        Some(Self {
            url: format!("{RELEASES}/envtest-{VERSION}/envtest-{VERSION}-{platform}.tar.gz"),
            sha512: sha512.to_owned(),
        })
    }

    fn key(&self) -> String {
        format!("envtest-{}", &self.sha512[..KEY_DIGITS])
    }

    /// Returns the directory with the archive's programs, if they are already installed.
    pub(super) fn existing(&self) -> Result<Option<PathBuf>> {
        cache::existing(&self.key())
    }

    /// Returns the directory with the archive's programs, downloading them if necessary.
    pub(super) fn install(&self) -> Result<PathBuf> {
        cache::entry(&self.key(), |directory| {
            progress::line(&format!("downloading {}, once", self.url));
            self.unpack_into(directory).map_err(|source| {
                // Unlike a failed build, this leaves no log to read.
                let _ = fs::remove_dir_all(directory);
                Error::io(format!("install {}", self.url))(source)
            })
        })
    }

    fn unpack_into(&self, directory: &Path) -> std::io::Result<()> {
        let file = directory.join("archive.tar.gz");
        let mut curl = Command::new("curl");
        if is_loopback(&self.url) {
            curl.args(["--noproxy", "*"]);
        }
        run(curl
            .args(["--fail", "--location", "--silent", "--show-error"])
            .args(["--connect-timeout", &STALL_SECONDS.to_string()])
            .args(["--speed-time", &STALL_SECONDS.to_string()])
            .args(["--speed-limit", &MIN_BYTES_PER_SECOND.to_string()])
            .args(["--max-filesize", &MAX_BYTES.to_string()])
            .args(["--url", &self.url, "--output"])
            .arg(&file))?;

        let digest = Sha512::digest(fs::read(&file)?);
        let found: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        if found != self.sha512 {
            let cause = format!("its SHA-512 is {found}, expected {}", self.sha512);
            return Err(std::io::Error::other(cause));
        }

        // The programs are in `controller-tools/envtest/`.
        run(Command::new("tar")
            .args(["--strip-components=2", "--no-same-owner", "-xzf"])
            .arg(&file)
            .arg("-C")
            .arg(directory))?;
        for program in REQUIRED_PROGRAMS {
            if !directory.join(program).is_file() {
                return Err(std::io::Error::other(format!("it has no {program}")));
            }
        }
        fs::remove_file(file)
    }
}

fn is_loopback(url: &str) -> bool {
    let url = url.parse::<http::Uri>().unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Runs a tool to completion. An error contains its stderr.
fn run(command: &mut Command) -> std::io::Result<()> {
    let tool = command.get_program().display().to_string();
    let cause = match command.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("failed to run {tool}: {error}"),
    };
    Err(std::io::Error::other(cause))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_supported_platform_has_its_own_archive() {
        let mut checksums = BTreeSet::new();
        for (os, architecture, file) in [
            ("linux", "x86_64", "envtest-v1.36.2-linux-amd64.tar.gz"),
            ("linux", "aarch64", "envtest-v1.36.2-linux-arm64.tar.gz"),
            ("macos", "x86_64", "envtest-v1.36.2-darwin-amd64.tar.gz"),
            ("macos", "aarch64", "envtest-v1.36.2-darwin-arm64.tar.gz"),
        ] {
            let archive = Archive::official(os, architecture).unwrap();
            assert_eq!(archive.url, format!("{RELEASES}/envtest-v1.36.2/{file}"));
            assert_eq!(archive.sha512.len(), DIGEST_LENGTH);
            assert!(checksums.insert(archive.sha512));
        }
        assert!(Archive::official("freebsd", "x86_64").is_none());
    }
}
