//! Rejects a build of the `sluice` command for Windows.
//!
//! Cargo runs a build script while it is still compiling dependencies; `compile_error!` would fail only after all of them.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if let Some(message) = unsupported(|name| std::env::var_os(name).is_some()) {
        println!("cargo::error={message}");
    }
}

/// Returns the error for a target that the selected features do not support.
fn unsupported(is_set: impl Fn(&str) -> bool) -> Option<&'static str> {
    (is_set("CARGO_FEATURE_CLI") && !is_set("CARGO_CFG_UNIX")).then_some(
        "the sluice command requires Linux or macOS; on Windows, build and run it in WSL (https://learn.microsoft.com/windows/wsl/install)",
    )
}

// `src/lib.rs` includes this file in its tests.
#[cfg(test)]
mod tests {
    use super::unsupported;

    #[test]
    fn only_the_command_is_rejected_on_windows() {
        let error = |set: &[&str]| unsupported(|name| set.contains(&name));
        let windows = error(&["CARGO_FEATURE_CLI", "CARGO_CFG_WINDOWS"]).unwrap();
        assert!(windows.contains("WSL") && !windows.contains('\n'));
        assert_eq!(error(&["CARGO_FEATURE_CLI", "CARGO_CFG_UNIX"]), None);
        assert_eq!(error(&["CARGO_FEATURE_CLIENT", "CARGO_CFG_WINDOWS"]), None);
    }
}
