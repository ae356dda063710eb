//! Kills child processes left behind by a test process, even if the test process received SIGKILL.
//!
//! A shell tracks the live children through a pipe. The pipe closes when the test process exits,
//! and the shell then kills the remaining children.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::{LazyLock, Mutex};

const SCRIPT: &str = r#"
while read -r sign id; do
    if [ "$sign" = + ]; then all="$all $id"; else all=$(for it in $all; do [ "$it" = "$id" ] || echo "$it"; done); fi
done
[ -z "$all" ] || kill -9 $all
"#;

static SHELL: LazyLock<Mutex<Child>> = LazyLock::new(|| {
    let shell = Command::new("/bin/sh")
        .args(["-c", SCRIPT])
        // Ctrl-C on a terminal must not end the shell before the test process.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    Mutex::new(shell)
});

/// A process that must not outlive the test process, until this value is dropped.
pub(crate) struct Registered(u32);

impl Registered {
    pub(crate) fn new(id: u32) -> Self {
        tell('+', id);
        Self(id)
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        tell('-', self.0);
    }
}

fn tell(sign: char, id: u32) {
    let mut shell = SHELL.lock().unwrap();
    writeln!(shell.stdin.as_mut().unwrap(), "{sign} {id}").unwrap();
}
