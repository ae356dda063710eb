//! The name of this host.

/// Returns the kernel's host name. Most shells do not export `HOSTNAME`.
pub(crate) fn host_name() -> Option<String> {
    #[cfg(unix)]
    let name = Some(
        rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned(),
    );
    #[cfg(not(unix))]
    let name = std::env::var("COMPUTERNAME").ok();
    name.filter(|name| !name.is_empty())
}

#[cfg(all(test, unix))]
mod tests {
    #[test]
    fn host_name_matches_uname() {
        let uname = std::process::Command::new("uname").arg("-n").output();
        let expected = String::from_utf8(uname.unwrap().stdout).unwrap();
        assert_eq!(super::host_name().as_deref(), Some(expected.trim()));
    }
}
