# Every check that needs only Linux also runs in a script in .ci. release/README.md lists the other steps.
name: CI
on:
  push: {branches: [main]}
  pull_request:
  # release.yml publishes only if all jobs pass for the tag.
  workflow_call:
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
# A runner guarantees only 14 GB of disk.
env: {CARGO_INCREMENTAL: "0"}
jobs:
  test:
    # Each job repeats the optimised build, so this shortens the wait but saves no processor time.
    strategy:
      fail-fast: false
      matrix: {part: [it, rest]}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/setup-go@v7
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    # Installs Helm and the tested versions of Python.
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    # The test control plane and Helm are built once and kept.
    - uses: actions/cache@v6
      with:
        path: |
          ~/.cache/sluice-testenv
          ~/.cargo/registry
        key: tools-${{ hashFiles('tests/testenv/controlplane/**', 'tests/testenv/src/assets/**', 'tests/provision.py', 'Cargo.lock') }}
        restore-keys: tools-
    # `.ci/run` compiles the dependencies there.
    - uses: actions/cache@v6
      with:
        path: ~/.cache/sluice-ci
        key: build-${{ matrix.part }}-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}
        restore-keys: build-${{ matrix.part }}-
    # Some tests run a command as process 1 of a PID namespace, which AppArmor denies to unprivileged users.
    - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
    - run: rustup toolchain install
    - run: .ci/run ${{ matrix.part }}
  # What the job above has no time for: 1,000 seeds, two minutes of chaos, a minute without the API server, the integration tests that take
  # long, the large models, and the oldest supported Kubernetes. `.ci/long` lists them.
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/setup-go@v7
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    - uses: actions/cache@v6
      with:
        path: |
          ~/.cache/sluice-testenv
          ~/.cargo/registry
        key: tools-${{ hashFiles('tests/testenv/controlplane/**', 'tests/testenv/src/assets/**', 'Cargo.lock') }}
        restore-keys: tools-
    - run: rustup toolchain install
    - run: .ci/long
  # Upgrades from the first version with format 1 and from one without named limits, and rollbacks to them.
  rollback:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v7
      with: {fetch-depth: 0}
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/setup-go@v7
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    - uses: actions/cache@v6
      with:
        path: |
          ~/.cache/sluice-testenv
          ~/.cargo/registry
        key: rollback-${{ hashFiles('tests/testenv/controlplane/**', 'tests/testenv/src/assets/**', 'tests/testenv/rollback', '.ci/rollbacks', 'Cargo.lock') }}
        restore-keys: |
          rollback-
          tools-
    - run: rustup toolchain install
    - run: .ci/rollbacks
  # The snippets of docs/integrations.md in Airflow, Dagster, Prefect, Argo CD and Kustomize.
  engines:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/setup-go@v7
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    - uses: mamba-org/setup-micromamba@v3
      with: {init-shell: none}
    - uses: actions/cache@v6
      with:
        path: |
          ~/.cache/sluice-testenv
          ~/.cargo/registry
        key: engines-${{ hashFiles('tests/testenv/controlplane/**', 'tests/testenv/src/assets/**', 'Cargo.lock') }}
        restore-keys: |
          engines-
          tools-
    # The tests run in a network namespace, which AppArmor denies to unprivileged users.
    - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
    - run: rustup toolchain install
    - run: .ci/engines
  # The manual as a site, with mdBook installed as in the release, whose job runs only after publication.
  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - run: rustup toolchain install && cargo install mdbook --version 0.5.2 --locked
    - run: release/site
  # The README's two commands with the real download, the code that only macOS compiles, and the release scripts with Bash 3.2 and BSD tools.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - run: rustup toolchain install
    - run: cargo clippy --locked --package kube-sluice --bin sluice -- -D warnings
    - run: cargo run --example demo
    - run: cargo test
    - run: "cargo test --lib -- --ignored cli::acquire::process::"
    - run: release/binary aarch64-apple-darwin
    - run: release/wheel aarch64-apple-darwin
  # The image and the chart on real nodes. The runner has Docker, kind, kubectl and Helm.
  e2e:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/setup-go@v7
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    - run: sudo apt-get update && sudo apt-get install --yes busybox-static musl-tools
    - run: rustup toolchain install && rustup target add x86_64-unknown-linux-musl
    - run: .ci/e2e
  # The README's installation with Docker and kind.
  readme:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
    - uses: actions/checkout@v7
    - run: .ci/readme
  # A release to a registry on the runner, and an installation from it.
  rehearsal:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/setup-go@v7
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    - run: sudo apt-get update && sudo apt-get install --yes busybox-static musl-tools
    - run: rustup toolchain install && rustup target add x86_64-unknown-linux-musl
    - run: .ci/rehearsal
