//! Tests the scripts in examples/outside against stand-ins for `lmutil` and `psql`.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::support::{Output, repository, run_to_exit};

/// Runs `flexlm-users` for the feature `solver`, with an `lmutil` that prints `status`.
fn flexlm_users(status: &str) -> Output {
    // `lmutil lmstat …` runs `sh lmstat …`.
    let folder = tempfile::tempdir().unwrap();
    symlink("/bin/sh", folder.path().join("lmutil")).unwrap();
    std::fs::write(folder.path().join("lmstat"), "cat status").unwrap();
    std::fs::write(folder.path().join("status"), status).unwrap();
    let path = format!(
        "{}:{}",
        folder.path().display(),
        std::env::var("PATH").unwrap()
    );
    let mut command = Command::new(repository().join("examples/outside/flexlm-users"));
    command.args(["27000@one", "solver"]).current_dir(&folder);
    run_to_exit(command.env("PATH", path))
}

fn feature(in_use: u32) -> String {
    format!("Users of solver:  (Total of 20 licenses issued;  Total of {in_use} licenses in use)\n")
}

fn user(words: &str, suffix: &str) -> String {
    format!("    {words} (v1.0) (one/27000 101), start Mon 3/2 9:15{suffix}\n")
}

#[test]
fn flexlm_users_finds_the_host_and_count_of_a_line() {
    for (words, suffix, host, count) in [
        ("ana desk-1 /dev/tty", "", "desk-1", 1),
        ("ana desk-1", ", 3 licenses", "desk-1", 3),
        (
            "ana desk-1 :0",
            ", 3 licenses  (linger: 60 / 1800)",
            "desk-1",
            3,
        ),
        ("ana desk-1 :0", ", 3 licenses, PID: 4711 \r", "desk-1", 3),
        ("ana desk-1 desk-2 solver:mesh", "", "desk-1", 1),
        ("ana desk-1 /dev/pts/3 Solver Pro", "", "desk-1", 1),
        ("Ana María Ruiz desk-1 desk-2:10.0", "", "desk-1", 1),
        ("Ana Ruiz DESK-1 DESK-1", "", "DESK-1", 1),
        ("Ana Ruiz desk-1 k#7<q 2&x", "", "desk-1", 1),
        ("ana 4711 /dev/tty", "", "4711.localdomain", 1),
    ] {
        let result = flexlm_users(&(feature(count) + &user(words, suffix)));
        assert_eq!(
            result,
            Output {
                code: Some(0),
                stdout: format!("{host} {count}\n"),
                stderr: String::new()
            }
        );
    }
}

#[test]
fn flexlm_users_adds_up_to_the_totals_of_all_servers() {
    let reserved = feature(10) + "\t10 RESERVATIONs for GROUP design (one/27000)\n";
    let used = feature(3) + &user("ana desk-1 :0", ", 3 licenses");
    let queued = "    ben desk-2 :0 (v1.0) (one/27000 102) queued for 2 licenses\n";
    let other = used.replace("solver", "solver2");
    let server = format!("License server status: 27000@one\n{used}");
    let triad = "one: license server UP (MASTER) v11\ntwo: Cannot connect to license server\n";
    for (status, expected) in [
        (format!("{reserved}{used}"), "reserved 10\ndesk-1 3\n"),
        (format!("{used}{queued}{other}"), "desk-1 3\n"),
        (server.repeat(2), "desk-1 3\n"),
        (format!("{triad}{used}"), "desk-1 3\n"),
        (feature(0), ""),
    ] {
        assert_eq!(
            flexlm_users(&status),
            Output {
                code: Some(0),
                stdout: expected.to_owned(),
                stderr: String::new()
            }
        );
    }
    let Output {
        stdout: shared,
        stderr: warning,
        ..
    } = flexlm_users(&(feature(1) + &user("ana desk-1 :0", "").repeat(2)));
    assert_eq!(shared, "desk-1 1\ndesk-1 0\n");
    assert!(warning.contains("exceed the total"), "{warning}");
}

#[test]
fn flexlm_users_prints_nothing_if_it_is_uncertain() {
    let first = feature(1) + &user("ana desk-1 :0", "");
    let second = "License server status: 27000@two\n  vendor: The desired vendor daemon is down.\n";
    for (rest, cause) in [
        (
            "Users of solver:  (Error: 2 licenses, unsupported by licensed server)\n",
            "no total",
        ),
        (
            "Error getting status: Cannot connect to license server\n",
            "failed to query",
        ),
        (second, "failed to query"),
        (
            &user("Ana Ruiz desk-1 console", ""),
            "cannot identify the host",
        ),
        (
            &user("ana desk-1 :0", ", 3 tokens"),
            "cannot parse the count",
        ),
        (
            "    ana desk-1 :0 (v1.0) (one/27000 101), sta",
            "cannot parse the line",
        ),
    ] {
        let Output {
            code,
            stdout: output,
            stderr: error,
        } = flexlm_users(&format!("{first}{rest}"));
        assert_eq!((code, output.as_str()), (Some(1), ""), "{rest}");
        assert!(error.contains(cause), "{error}");
    }
    for status in ["", "Users of solver:  (Uncounted, node-locked)\n"] {
        assert!(flexlm_users(status).stderr.contains("no server counts"));
    }
}

#[test]
fn postgres_users_ignores_psqlrc_and_stops_at_its_permission_check() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(
        folder.path().join("psql"),
        "#!/bin/sh\nprintf '%s\\n' \"$@\"",
    )
    .unwrap();
    let mut command = Command::new("sh");
    command
        .args(["-c", "chmod +x psql && PATH=. \"$0\""])
        .current_dir(&folder);
    let Output {
        stdout: arguments, ..
    } = run_to_exit(command.arg(repository().join("examples/outside/postgres-users")));
    for expected in ["-X\n", "\nON_ERROR_STOP=1\n", "pg_has_role"] {
        assert!(arguments.contains(expected), "{arguments}");
    }
}
