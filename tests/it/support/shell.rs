//! Extracts commands from the documentation and runs them in a shell.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use sluice_testenv::{ControlPlane, write_script};
use tempfile::TempDir;

use super::{Markdown, SLUICE, read_repository_file, repository, run_async};

/// Parses a Markdown file in the repository.
pub(crate) fn read_page(path: &str) -> Markdown {
    Markdown::parse(&read_repository_file(path))
}

/// Returns the `kubectl` and `sluice` commands in a document: from `sh` blocks, and after a `$` in `console` blocks.
pub(crate) fn commands(document: &str) -> Vec<String> {
    commands_in(&read_page(document))
}

/// Like [`commands`], for the section with this heading.
pub(crate) fn commands_under(document: &str, heading: &str) -> Vec<String> {
    commands_in(&read_page(document).section(heading))
}

fn commands_in(page: &Markdown) -> Vec<String> {
    let lines = page.all_blocks().flat_map(|(language, code)| {
        let typed = move |line| match language {
            "sh" => Some(line),
            "console" => str::strip_prefix(line, "$ "),
            _ => None,
        };
        code.lines().filter_map(typed)
    });
    let ours = |line: &&str| line.starts_with("kubectl ") || line.starts_with("sluice ");
    lines
        .filter(ours)
        .filter(|line| !line.starts_with("sluice top"))
        // Nothing depends on how long the example holds its lock.
        .map(|line| line.replace("sleep 20", "true"))
        .collect()
}

/// A user's shell, with `kubectl` and `sluice` on the path and a kubeconfig that selects the namespace.
pub(crate) struct Shell {
    home: TempDir,
    path: OsString,
}

impl Shell {
    pub(crate) async fn open(plane: &ControlPlane, namespace: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        std::fs::copy(plane.kubeconfig(), home.path().join("config")).unwrap();
        let kubectl = plane.kubectl(&[]).unwrap();
        let programs = [Path::new(kubectl.get_program()), &*SLUICE];
        let folders = programs.map(|it| it.parent().unwrap().to_owned());
        let own = [
            home.path().join("bin"),
            repository().join("examples/outside"),
        ];
        std::fs::create_dir(&own[0]).unwrap();

        let usual = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(
            own.into_iter()
                .chain(folders)
                .chain(std::env::split_paths(&usual)),
        );
        let path = path.unwrap();
        let shell = Self { home, path };
        let choose = format!("kubectl config set-context --current --namespace={namespace}");
        shell.run(&choose).await;
        shell
    }

    /// Installs an `sh` script as a substitute for a command that this machine lacks.
    pub(crate) fn install(&self, name: &str, script: &str) {
        let path = self.home.path().join("bin").join(name);
        write_script(&path, &format!("#!/bin/sh\n{script}\n")).unwrap();
    }

    /// Runs a command line in the repository's root directory, and returns its stdout.
    pub(crate) async fn run(&self, line: &str) -> String {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", line])
            .current_dir(repository())
            .env("HOME", self.home.path())
            .env("KUBECONFIG", self.home.path().join("config"))
            .env("PATH", &self.path);
        run_async(shell).await.expect_success(line)
    }
}
