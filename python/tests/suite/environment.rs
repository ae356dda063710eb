//! Python virtual environments under `target/`, using the freshly built package without maturin.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::{LazyLock, Mutex, PoisonError};

/// The interpreters to try after `PYTHON`.
const INTERPRETERS: [&str; 3] = ["python3", "python3.15", "python3.14"];
/// A script that succeeds only on a suitable interpreter.
const VERSION_CHECK: &str = "import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 14))";

/// The package directory.
pub(crate) const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");

/// The working directory, locked by one process at a time until that process exits.
static FOLDER: LazyLock<(PathBuf, fs::File)> = LazyLock::new(|| {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("python");
    fs::create_dir_all(&folder).unwrap();
    let lock = fs::File::create(folder.join("lock")).unwrap();
    lock.lock().unwrap();
    (folder, lock)
});

/// An interpreter that is recent enough and can create virtual environments.
static INTERPRETER: LazyLock<String> = LazyLock::new(|| {
    let named = std::env::var("PYTHON").ok();
    let mut all = named.into_iter().chain(INTERPRETERS.map(str::to_owned));
    let is_suitable = |python: &String| {
        let output = Command::new(python).args(["-c", VERSION_CHECK]).output();
        output.is_ok_and(|output| output.status.success())
    };
    all.find(is_suitable).unwrap_or_else(|| {
        panic!(
            "the tests of python/ need Python 3.14 or later with its module venv; \
             install it (https://www.python.org/downloads), or set PYTHON to such an interpreter"
        )
    })
});

/// The directory from which `sluice` is imported: its Python files and the library that Cargo has
/// just built.
pub(crate) static SITE: LazyLock<PathBuf> = LazyLock::new(|| {
    let site = FOLDER.0.join("site");
    let _ = fs::remove_dir_all(&site);
    copy(&Path::new(PACKAGE).join("sluice"), &site.join("sluice"));
    fs::copy(built_library(), site.join("sluice/_sluice.abi3.so")).unwrap();
    site
});

/// Returns the native library. `cargo test` leaves it in `build/sluice-python/HASH/out`, and does not tell a test the hash.
fn built_library() -> PathBuf {
    let tests = std::env::current_exe().unwrap();
    let package = tests.ancestors().nth(3).unwrap();
    let file = format!("out/{DLL_PREFIX}_sluice{DLL_SUFFIX}");
    let libraries = fs::read_dir(package).unwrap().filter_map(|build| {
        let library = build.unwrap().path().join(&file);
        Some((library.metadata().ok()?.modified().unwrap(), library))
    });
    // Cargo has just brought one of them up to date, so none that is newer has older sources.
    let (_, newest) = libraries
        .max()
        .unwrap_or_else(|| panic!("no build in {} has {file}", package.display()));
    newest
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), entry.file_name());
        if path.is_dir() && name != "__pycache__" {
            copy(&path, &to.join(name));
        } else if path.is_file() {
            fs::copy(path, to.join(name)).unwrap();
        }
    }
}

/// Serializes environment creation, because the tests in a process run concurrently and share
/// environments.
static CREATION: Mutex<()> = Mutex::new(());

/// Returns the `bin` directory of an environment with these requirements.
pub(crate) fn environment(requirements: &str) -> PathBuf {
    let name = requirements.trim_end_matches(".txt");
    create(name, INTERPRETER.as_ref(), &["--requirement"], requirements)
}

/// Returns the `bin` directory of an environment with a minor version of CPython, and only the
/// packages that the tests of blocks need.
pub(crate) fn minimal_environment(version: &str) -> PathBuf {
    let python = sluice_testenv::assets::python(version).unwrap_or_else(|error| panic!("{error}"));
    let install = ["pytest", "uvloop", "--constraint"];
    create(version, &python, &install, "requirements.txt")
}

/// Creates an environment unless it is cached. `install` has the arguments of `pip install` that
/// precede the file `requirements`.
fn create(name: &str, python: &Path, install: &[&str], requirements: &str) -> PathBuf {
    let _guard = CREATION.lock().unwrap_or_else(PoisonError::into_inner);
    let requirements = Path::new(PACKAGE).join("tests").join(requirements);
    let pins = fs::read_to_string(&requirements).unwrap();
    let wanted = format!("{pins}{python:?} {install:?}");
    let directory = FOLDER.0.join(name);
    let stamp = directory.join("made-of.txt");
    let bin = directory.join("bin");
    if fs::read_to_string(&stamp).is_ok_and(|stamp| stamp == wanted) {
        return bin;
    }
    run(Command::new(python)
        .args(["-m", "venv", "--clear"])
        .arg(&directory));
    run(Command::new(bin.join("python"))
        .args([
            "-m",
            "pip",
            "install",
            "--quiet",
            // The tests use another directory for bytecode.
            "--no-compile",
            "--disable-pip-version-check",
        ])
        .args(install)
        .arg(requirements));
    fs::write(stamp, wanted).unwrap();
    bin
}

/// Runs a command to completion and asserts that it succeeded.
pub(crate) fn run(command: &mut Command) -> Output {
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(
        output.status.success(),
        "{command:?}: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    output
}
