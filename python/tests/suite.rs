//! Runs pytest and the type checkers on the Python package. Everything except Python itself is installed
//! under `target/`.

#![cfg(test)]

#[path = "suite/cluster.rs"]
mod cluster;
#[path = "suite/controller.rs"]
mod controller;
#[path = "suite/environment.rs"]
mod environment;
#[expect(dead_code, reason = "shared with the integration tests")]
#[path = "../../tests/repository/markdown.rs"]
mod markdown;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use cluster::Cluster;
use environment::{PACKAGE, SITE, environment, minimal_environment, run};

/// Runs tests in parallel, since many of them wait. Idle workers steal tests that have not started.
const PARALLEL: [&str; 4] = ["-n", "6", "--dist", "worksteal"];

/// Selects the tests that do not import Prefect.
const WITHOUT_PREFECT: [&str; 3] = [
    "tests",
    "--ignore=tests/test_prefect.py",
    "--ignore=tests/test_causes.py",
];

/// These tests need a back-off to reach the controller within 1.5 s and another client within 3 s, or a renewal
/// within 4.5 s, which a saturated machine can miss.
const TIMED: &str = "(test_back_offs_stop_queued_calls_and_overlap \
                     or test_all_workers_wait_for_retry_after \
                     or test_open_block_retains_its_expired_claim)";

/// Saturates the API server, so that the writes of concurrent tests would take seconds.
const BURST: &str = "test_burst_leaves_files_for_the_application";

/// The supported versions of CPython.
const VERSIONS: [&str; 2] = ["3.14", "3.15"];

/// The page whose examples define every name that they use.
const COMPLETE_PROGRAMS: &str = "docs/rate-limits.md";

/// The start of a file of excerpts, which may use undefined names and missing packages.
const EXCERPTS_PRELUDE: &str = "\
# mypy: disable-error-code=\"import-not-found, name-defined, var-annotated\"
# pyright: reportMissingImports=false, reportUndefinedVariable=false
import sluice
";

fn pytest(requirements: &str) -> Command {
    pytest_in(&environment(requirements))
}

fn pytest_in(bin: &Path) -> Command {
    let mut pytest = Command::new(bin.join("python"));
    pytest
        .args(["-m", "pytest", "-q", "-p", "no:cacheprovider"])
        .args(["-p", "sluice.pytest_plugin"])
        .current_dir(PACKAGE)
        .env("PYTHONPATH", &*SITE)
        .env(
            "HYPOTHESIS_STORAGE_DIRECTORY",
            SITE.with_file_name("hypothesis"),
        )
        // Saves every worker and child process from compiling the tests and the package again.
        .env("PYTHONPYCACHEPREFIX", SITE.with_file_name("bytecode"))
        .env_remove("PYTHONDONTWRITEBYTECODE")
        // Otherwise Python would import the package from this directory, which lacks the native
        // library.
        .env("PYTHONSAFEPATH", "1")
        // `tests/run` installs CPython's tests of locks there if the interpreter lacks them.
        .env(
            "SLUICE_TEST_TOOLS",
            sluice_testenv::assets::tools().unwrap(),
        )
        // Keeps tests from reaching the developer's own cluster.
        .env("KUBECONFIG", "/nonexistent");
    pytest
}

fn show(output: &std::process::Output) {
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{}", text.lines().last().unwrap_or_default());
}

#[test]
fn embedded() {
    show(&run(pytest("requirements.txt")
        .args(WITHOUT_PREFECT)
        .args(["-k", "not cluster"])
        .args(PARALLEL)));
}

/// Runs the tests that depend on the interpreter's internals. One build serves every version.
fn check_blocks_on(version: &str) {
    show(&run(pytest_in(&minimal_environment(version))
        .args(["tests/test_blocks.py", "tests/test_collection.py"])
        .args(["tests/test_loss.py", "tests/test_loss_and_locks.py"])
        .arg("tests/test_loss_forms.py")
        .args(["-k", "not cluster"])));
}

#[test]
fn blocks_on_each_python() {
    VERSIONS.into_iter().for_each(check_blocks_on);
}

#[tokio::test(flavor = "multi_thread")]
async fn control_plane() {
    let others = format!("cluster and not test_sdk_shared and not {TIMED} and not {BURST}");
    run_on_control_plane(&others).await;
    run_on_control_plane(&format!("cluster and {BURST}")).await;
}

/// Runs the tests that a `-k` expression selects.
async fn run_on_control_plane(selection: &str) {
    let cluster = Cluster::start().await;
    let mut pytest = pytest("requirements.txt");
    pytest
        .args(WITHOUT_PREFECT)
        .args(["-k", selection])
        .args(PARALLEL)
        .envs(cluster.variables());
    let output = tokio::task::spawn_blocking(move || run(&mut pytest));
    show(&output.await.unwrap());
}

/// Runs the rows of the table of causes that need the cluster in this stage.
async fn check_causes(cluster: &Cluster, stage: &str, options: &[&str]) {
    let mut pytest = pytest("requirements-prefect.txt");
    pytest
        .args(["tests/test_causes.py", "-W", "default"])
        .args(options)
        .env("SLUICE_STAGE", stage)
        .envs(cluster.variables());
    let output = tokio::task::spawn_blocking(move || run(&mut pytest));
    show(&output.await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn causes() {
    let cluster = Cluster::without_sluice().await;
    check_causes(&cluster, "no CRDs", &[]).await;
    cluster.install_crds().await;
    cluster.start_controller();
    check_causes(&cluster, "healthy", &[]).await;
}

#[test]
fn prefect() {
    // Prefect's own warnings are not failures here.
    show(&run(pytest("requirements-prefect.txt").args([
        "tests/test_prefect.py",
        "-W",
        "default",
    ])));
}

/// Type-checks the examples that users copy. `.ci/lint` checks the package's source.
#[test]
fn types() {
    let bin = environment("requirements.txt");
    let mut programs = programs_of(COMPLETE_PROGRAMS);
    programs.extend(pages().iter().filter_map(|page| excerpts_of(page)));
    for file in ["tests/programs/public_api.py", "../examples/python/tour.py"] {
        let file = Path::new(PACKAGE).join(file);
        // The checkers must find the built package, as they do for an application.
        let copy = SITE.join(file.file_name().unwrap());
        fs::copy(file, &copy).unwrap();
        programs.push(copy);
    }
    let python = || Command::new(bin.join("python"));
    run(python()
        .args(["-m", "mypy", "--check-untyped-defs", "--config-file="])
        // As for an installed package, errors inside it are not the program's.
        .arg("--follow-imports=silent")
        .arg("--cache-dir")
        // Mypy ignores a cache that was built with different options.
        .arg(SITE.with_file_name("mypy-programs"))
        .args(&programs)
        .current_dir(&*SITE));
    run(python()
        .args(["-m", "pyright", "--pythonpath"])
        .arg(bin.join("python"))
        .args(&programs)
        .current_dir(&*SITE));
}

/// Writes each example in a documentation page to a file next to the package.
fn programs_of(page: &str) -> Vec<PathBuf> {
    let text = fs::read_to_string(Path::new(PACKAGE).join("..").join(page)).unwrap();
    let document = markdown::Markdown::parse(&text);
    let programs = document.blocks("python");
    let write = |(number, program): (usize, &str)| {
        let file = SITE.join(format!("program_{number}.py"));
        fs::write(&file, program).unwrap();
        file
    };
    let files: Vec<PathBuf> = programs.enumerate().map(write).collect();
    assert!(!files.is_empty(), "{page} has no programs");
    files
}

/// Returns the paths of the other pages for users, relative to the repository.
fn pages() -> Vec<String> {
    let manual = fs::read_dir(Path::new(PACKAGE).join("../docs")).unwrap();
    manual
        .map(|entry| format!("docs/{}", entry.unwrap().file_name().display()))
        .filter(|page| page.ends_with(".md") && page != COMPLETE_PROGRAMS)
        .chain(["README.md", "python/PACKAGE.md"].map(str::to_owned))
        .collect()
}

/// Writes all examples in a page to one file next to the package. Returns `None` if there are none.
fn excerpts_of(page: &str) -> Option<PathBuf> {
    let text = fs::read_to_string(Path::new(PACKAGE).join("..").join(page)).unwrap();
    let document = markdown::Markdown::parse(&text);
    let mut body = String::new();
    // Each example is a coroutine inside the previous one, so it can use `await` and the earlier names.
    for (depth, example) in document.blocks("python").enumerate() {
        let indent = "    ".repeat(depth);
        body += &format!("{indent}async def example():\n");
        for line in example.lines() {
            body += &format!("{indent}    {line}\n");
        }
    }
    if body.is_empty() {
        return None;
    }

    let file = SITE.join(format!("{}.py", page.replace(['/', '-', '.'], "_")));
    fs::write(&file, format!("{EXCERPTS_PRELUDE}{body}")).unwrap();
    Some(file)
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn deadlines_on_control_plane() {
        run_on_control_plane(&format!("cluster and {TIMED}")).await;
    }

    /// A slow API server would be another cause.
    #[tokio::test(flavor = "multi_thread")]
    async fn causes_without_a_controller() {
        let cluster = Cluster::without_sluice().await;
        cluster.install_crds().await;
        // Each row mostly waits for its timeout.
        check_causes(&cluster, "no controller", &["-n", "3"]).await;
    }
}

mod long {
    use super::*;

    /// The ordinary tier runs these on the embedded store, and their Rust versions on a control plane.
    #[tokio::test(flavor = "multi_thread")]
    async fn shared_tests_on_control_plane() {
        run_on_control_plane("cluster and test_sdk_shared").await;
    }
}
