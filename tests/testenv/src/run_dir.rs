//! The per-run directory for logs, certificates, kubeconfigs and etcd data.
//!
//! The directory is removed after a successful run. If a test panicked or a component died, it is
//! retained and its path is printed to stderr. A killed run cannot clean up, so the next run
//! removes the directories of dead runs, except the last few marked for retention. A run is dead if
//! its lock is free, because the kernel releases the lock when the process exits.

use std::fs::{self, File};
use std::io::Write as _;
use std::panic::PanicHookInfo;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, Once, PoisonError};

use crate::error::{Error, Result};

const PREFIX: &str = "sluice-testenv-run-";
const LOCK: &str = "alive.lock";
const KEEP: &str = "keep";
/// The number of failed runs whose directories are retained.
const KEPT_RUNS: usize = 5;

/// The directories of this process's active runs, for the panic hook.
static ACTIVE: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
static HOOK: Once = Once::new();

/// The directory of one run.
pub(crate) struct RunDir {
    path: PathBuf,
    _lock: File,
}

impl RunDir {
    pub(crate) fn create() -> Result<Self> {
        remove_dead_runs(&std::env::temp_dir());
        let path = tempfile::Builder::new()
            .prefix(PREFIX)
            .tempdir()
            .map_err(Error::io("create a temporary directory"))?
            .keep();
        // The file is locked before it gets its final name. Otherwise another run could consider this run dead in between.
        let unnamed = path.join("starting.lock");
        let lock =
            File::create(&unnamed).map_err(Error::io(format!("create {}", unnamed.display())))?;
        lock.lock()
            .and_then(|()| fs::rename(&unnamed, path.join(LOCK)))
            .map_err(Error::io(format!("lock {}", path.display())))?;
        active().push(path.clone());
        HOOK.call_once(print_logs_on_panic);
        Ok(Self { path, _lock: lock })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Retains this directory after the run. The first call prints the reason and the path.
    pub(crate) fn keep(&self, reason: &str) {
        if self.path.join(KEEP).exists() {
            return;
        }
        mark(&self.path);
        let _ = writeln!(
            std::io::stderr(),
            "{reason}: control plane logs are retained in {}",
            self.path.display()
        );
    }
}

impl Drop for RunDir {
    fn drop(&mut self) {
        active().retain(|path| path != &self.path);
        if !self.path.join(KEEP).exists() {
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

fn active() -> std::sync::MutexGuard<'static, Vec<PathBuf>> {
    ACTIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn mark(path: &Path) {
    let _ = fs::write(path.join(KEEP), "");
}

/// Installs a panic hook that prints the log directories, because a shared control plane is not dropped when a test panics.
fn print_logs_on_panic() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        before(info);
        for path in active().iter() {
            mark(path);
            // The panic is already printed, and a hook must not panic.
            let _ = record_panic(path, info);
            // This has to be the macro, so that a test harness which captures output shows the line with the failed test.
            eprintln!("control plane logs: {}", path.display());
        }
    }));
}

/// Saves a panic next to the logs, because CI systems truncate long output.
fn record_panic(run: &Path, info: &PanicHookInfo<'_>) -> std::io::Result<()> {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let path = run.join("panics.log");
    let mut log = File::options().create(true).append(true).open(path)?;
    writeln!(log, "{} {name} {info}", jiff::Timestamp::now())
}

/// Removes the directories of runs whose process has exited, except the newest ones marked for retention.
fn remove_dead_runs(parent: &Path) {
    let mut kept = Vec::new();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if !entry.file_name().to_string_lossy().starts_with(PREFIX) {
            continue;
        }
        let path = entry.path();
        // Without a lock file a run may just be starting.
        let Ok(lock) = File::open(path.join(LOCK)) else {
            continue;
        };
        if lock.try_lock().is_err() {
            continue;
        }
        match fs::metadata(path.join(KEEP)).and_then(|keep| keep.modified()) {
            Ok(when) => kept.push((when, path)),
            Err(_) => drop(fs::remove_dir_all(&path)),
        }
    }
    kept.sort_unstable();
    let surplus = kept.len().saturating_sub(KEPT_RUNS);
    for (_, path) in kept.into_iter().take(surplus) {
        let _ = fs::remove_dir_all(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(parent: &Path, name: &str, keep: bool) -> PathBuf {
        let path = parent.join(format!("{PREFIX}{name}"));
        fs::create_dir_all(&path).unwrap();
        fs::write(path.join(LOCK), "").unwrap();
        if keep {
            mark(&path);
        }
        path
    }

    #[test]
    fn only_directories_of_dead_runs_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let dead = run(parent.path(), "dead", false);
        let failed = run(parent.path(), "failed", true);
        let living = run(parent.path(), "living", false);
        let lock = File::create(living.join(LOCK)).unwrap();
        lock.lock().unwrap();
        let foreign = parent.path().join("foreign");
        fs::create_dir_all(&foreign).unwrap();

        remove_dead_runs(parent.path());

        assert!(!dead.exists());
        assert!(failed.exists() && living.exists() && foreign.exists());
    }

    #[test]
    fn panic_is_saved_in_the_run_directory() {
        let run = RunDir::create().unwrap();
        let thread = std::thread::Builder::new().name("a_test".to_owned());
        let failed = thread.spawn(|| panic!("as planned")).unwrap().join();
        assert!(failed.is_err());

        let log = fs::read_to_string(run.path().join("panics.log")).unwrap();
        assert!(log.contains("a_test panicked at"), "{log}");
        assert!(log.contains("as planned"), "{log}");
        fs::remove_file(run.path().join(KEEP)).unwrap();
    }

    #[test]
    fn retained_failed_runs_are_capped() {
        let parent = tempfile::tempdir().unwrap();
        for name in ["a", "b", "c", "d", "e", "f", "g"] {
            run(parent.path(), name, true);
        }
        remove_dead_runs(parent.path());
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), KEPT_RUNS);
    }
}
