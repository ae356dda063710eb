#!/usr/bin/env python3
"""Installs missing test tools into the user's cache, without root, and prints the directory to put first on the PATH.

  tests/provision.py              the tools of `tests/run`
  tests/provision.py rehearsal    the tools of `release/rehearse`

A program that already works is left alone. The others come from the system's apt sources: apt downloads them and their
missing libraries into a private directory, where they are unpacked and started through wrapper scripts. Anything that
cannot be installed this way is listed, and the exit code is 1.

The layout of the directory is shared with tests/it/support/tools.rs and python/tests/suite.rs.
"""

import fcntl
import getpass
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

AXE = "axe-playwright-python==0.1.10"
PROBE_TIMEOUT_SECONDS = 60


class ProvisionError(Exception):
    """A tool could not be installed."""


@dataclass(frozen=True)
class Tool:
    """Programs that are installed together."""

    programs: list[str]
    packages: list[str]
    # Programs that are not in a `bin` directory of their package.
    paths: dict[str, str] = field(default_factory=dict)
    # Another program that can replace one of `programs`.
    alternatives: dict[str, str] = field(default_factory=dict)
    probe: str = "--version"
    advice: str = ""


BROWSER = Tool(
    ["chromium", "chromedriver"],
    ["chromium", "chromium-common", "chromium-driver", "fonts-dejavu-core"],
    # usr/bin/chromium is a launcher with absolute paths.
    paths={"chromium": "usr/lib/chromium/chromium"},
    alternatives={"chromium": "google-chrome"},
    advice="Chromium or Google Chrome, and a chromedriver of the same version (Ubuntu has Chromium only as a snap; "
    "see https://googlechromelabs.github.io/chrome-for-testing)",
)
TEST_TOOLS = [
    BROWSER,
    Tool(["prometheus"], ["prometheus"]),
    Tool(["promtool"], ["promtool|prometheus"]),
    Tool(["zsh"], ["zsh"]),
    Tool(["fish"], ["fish", "fish-common"]),
    Tool(["jq"], ["jq"]),
    Tool(["less"], ["less"]),
    Tool(["make"], ["make"]),
    Tool(["ps", "pgrep"], ["procps"]),
    Tool(["kill"], ["procps"], probe="-l"),
    Tool(["script"], ["bsdutils"]),
    Tool(["chrt", "setpriv", "setsid", "unshare"], ["util-linux"]),
]
REHEARSAL_TOOLS = [
    Tool(["docker-registry"], ["docker-registry"]),
    Tool(["skopeo"], ["skopeo"]),
    Tool(["openssl"], ["openssl"], probe="version"),
]


def log(message: str) -> None:
    print(f"tests/provision.py: {message}", file=sys.stderr)


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Runs a command and returns its output."""
    result = subprocess.run(command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if result.returncode != 0:
        raise ProvisionError(f"`{shlex.join(map(str, command))}` failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def succeeds(*command: str, **environment: str) -> bool:
    try:
        result = subprocess.run(
            command,
            env=os.environ | environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=PROBE_TIMEOUT_SECONDS,
        )
    except OSError, subprocess.TimeoutExpired:
        return False
    return result.returncode == 0


def works(tool: Tool, path: str) -> bool:
    """Runs each program, because a file on the PATH may be a stub for a snap, or may have lost a library."""
    return all(
        any(succeeds(name, tool.probe, PATH=path) for name in {program, tool.alternatives.get(program, program)})
        for program in tool.programs
    )


def cache_directory() -> Path:
    """Returns the same directory as tests/testenv/src/assets/cache.rs."""
    if cache := os.environ.get("SLUICE_TESTENV_CACHE"):
        return Path(cache).absolute()
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "sluice-testenv"


class Apt:
    """The system's apt sources, with package lists and downloads in a private directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.config = directory / "apt.conf"

    def update(self) -> None:
        for name in ("lists", "archives"):
            (self.directory / name / "partial").mkdir(parents=True)
        self.config.write_text(f"""
            Dir::State::lists "{self.directory}/lists";
            Dir::Cache "{self.directory}";
            Dir::Cache::archives "{self.directory}/archives";
            Dir::Cache::pkgcache "pkgcache.bin";
            Debug::NoLocking "true";
            APT::Sandbox::User "{getpass.getuser()}";
            // These hooks write to system directories.
            #clear APT::Update::Pre-Invoke;
            #clear APT::Update::Post-Invoke;
            #clear APT::Update::Post-Invoke-Success;
        """)
        run("apt-get", "-c", self.config, "update")

    def resolve(self, choices: str) -> str | None:
        """Returns the first of `a|b` that is a real package. Ubuntu's `chromium` is not."""
        if not shutil.which("apt-get"):
            return None
        if not self.config.exists():
            self.update()
        for package in choices.split("|"):
            shown = subprocess.run(["apt-cache", "-c", self.config, "show", package], capture_output=True, text=True)
            if f"Package: {package}" in shown.stdout.splitlines():
                return package
        return None

    def unpack(self, packages: list[str], root: Path, *, dependencies: bool) -> None:
        """Unpacks packages into `root`, optionally with those of their dependencies that the system lacks."""
        archives = self.directory / "archives"
        install = ["install", "--download-only", "--reinstall", "--no-install-recommends", "--yes"]
        run("apt-get", "-c", self.config, *(install if dependencies else ["download"]), *packages, cwd=archives)
        for archive in sorted(archives.glob("*.deb")):
            # The C library must match the system's dynamic loader.
            if not archive.name.startswith("libc6_"):
                run("dpkg-deb", "--extract", archive, root)
            archive.unlink()


def write_wrappers(tool: Tool, root: Path, bin_directory: Path) -> None:
    patterns = ("lib/*-linux-*", "usr/lib/*-linux-*", "usr/lib/*-linux-*/pulseaudio")
    libraries = [str(directory) for pattern in patterns for directory in root.glob(pattern)]
    variables = {"LD_LIBRARY_PATH": ":".join(libraries)} if libraries else {}
    if tool is BROWSER:
        fonts = root / "fonts.conf"
        fonts.write_text(
            f"<fontconfig><dir>{root}/usr/share/fonts</dir><cachedir>{root}/font-cache</cachedir>"
            f'<include ignore_missing="yes">{root}/etc/fonts/conf.avail</include></fontconfig>\n'
        )
        variables["FONTCONFIG_FILE"] = str(fonts)
    exports = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    for program in tool.programs:
        candidates = [root / tool.paths.get(program, f"usr/bin/{program}"), root / "bin" / program]
        target = next((path for path in candidates if path.is_file()), candidates[0])
        wrapper = bin_directory / program
        wrapper.write_text(f'#!/bin/sh\n{exports}exec {shlex.quote(str(target))} "$@"\n')
        wrapper.chmod(0o755)


def install_programs(tools: list[Tool], directory: Path, apt: Apt) -> list[str]:
    """Installs the tools that do not work, and returns what the user has to install instead."""
    root, bin_directory = directory / "root", directory / "bin"
    path = f"{bin_directory}{os.pathsep}{os.environ['PATH']}"
    if all(works(tool, path) for tool in tools):
        return []
    # Starting from nothing avoids a mix of package versions, and the remains of an interrupted run.
    for stale in (bin_directory, root):
        shutil.rmtree(stale, ignore_errors=True)
        stale.mkdir()
    available, packages, unavailable = [], set(), []
    for tool in (tool for tool in tools if not works(tool, path)):
        resolved = [package for choices in tool.packages if (package := apt.resolve(choices))]
        if len(resolved) == len(tool.packages):
            available.append(tool)
            packages.update(resolved)
        else:
            unavailable.append(tool.advice or ", ".join(tool.programs))
    if available:
        log(f"installing {', '.join(sorted(packages))} into {directory}")
        apt.unpack(sorted(packages), root, dependencies=True)
        # fish uses the share/fish next to its executable only if etc/fish is there too.
        (root / "usr/etc/fish").mkdir(parents=True, exist_ok=True)
    for tool in available:
        write_wrappers(tool, root, bin_directory)
        for program in tool.programs:
            run(bin_directory / program, tool.probe)
    return unavailable


def install_axe(directory: Path, scratch: Path) -> None:
    """Installs the accessibility checker from a Python package that bundles it."""
    target = directory / f"{AXE.replace('==', '-')}.js"
    if not target.is_file():
        log(f"installing axe into {directory}")
        run(sys.executable, "-m", "venv", scratch / "venv")
        run(scratch / "venv/bin/python", "-m", "pip", "install", "--no-deps", "--target", scratch / "axe", AXE)
        (scratch / "axe/axe_playwright_python/axe.min.js").rename(target)
    link = directory / "axe.min.js"
    if link.resolve() != target.resolve():
        link.unlink(missing_ok=True)
        link.symlink_to(target.name)


def install_lock_tests(directory: Path, scratch: Path, apt: Apt) -> list[str]:
    """Installs CPython's `test.lock_tests` if this interpreter lacks it, and returns what the user has to install."""
    target = directory / "lock_tests.py"
    if target.is_file() or succeeds(sys.executable, "-c", "import test.lock_tests"):
        return []
    if not succeeds(sys.executable, "-c", "import test.support") or not apt.resolve("libpython3-stdlib"):
        return [f"CPython's `test` package for {sys.executable}, or set PYTHON to an interpreter that has it"]
    log(f"installing CPython's tests of locks into {directory}")
    # The system may have no package for this version of Python. The tests of its own version use only public names.
    apt.unpack([r"^libpython3\.[0-9]+-testsuite$"], scratch / "cpython", dependencies=False)
    max(scratch.glob("cpython/usr/lib/python3.*/test/lock_tests.py")).rename(target)
    return []


def warn_without_namespaces(path: str) -> None:
    """Warns instead of failing: only root can fix this, and all other tests can run."""
    user = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
    if not succeeds("unshare", *user, "--pid", "--fork", "--mount-proc", "true", PATH=path):
        log(
            "warning: cannot create a PID namespace, so the tests that need one will fail. On Ubuntu 24.04 and later, "
            "run `sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0`; in a container, use --privileged"
        )


def main() -> None:
    if sys.argv[1:] not in ([], ["rehearsal"]):
        sys.exit("usage: tests/provision.py [rehearsal]")
    rehearsal = sys.argv[1:] == ["rehearsal"]
    directory = cache_directory() / ("rehearsal-tools" if rehearsal else "tools")
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=directory) as temporary:
        fcntl.flock(lock, fcntl.LOCK_EX)
        scratch = Path(temporary)
        apt = Apt(scratch / "apt")
        missing = install_programs(REHEARSAL_TOOLS if rehearsal else TEST_TOOLS, directory, apt)
        if not rehearsal:
            missing += install_lock_tests(directory, scratch, apt)
            install_axe(directory, scratch)
    if missing:
        raise ProvisionError("\n  ".join(["these tools are missing and not available from apt; install:", *missing]))
    if not rehearsal:
        warn_without_namespaces(f"{directory / 'bin'}{os.pathsep}{os.environ['PATH']}")
    print(directory / "bin")


if __name__ == "__main__":
    try:
        main()
    except ProvisionError as error:
        log(str(error))
        sys.exit(1)
