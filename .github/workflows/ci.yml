# Every step is a script that also runs locally.
name: CI
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v4
    - uses: actions/setup-go@v5
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    # The test control plane and Helm are built once and kept.
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/sluice-testenv
          ~/.cargo/registry
        key: tools-${{ hashFiles('tests/testenv/controlplane/**', 'tests/testenv/src/assets/**', 'Cargo.lock') }}
        restore-keys: tools-
    - run: .ci/run
  # What the job above has no time for: a thousand seeds of the simulation, the core and the SDK, two minutes of chaos, a
  # minute without the API server, and the integration tests that take long. `.ci/long` lists them.
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
    - uses: actions/checkout@v4
    - uses: actions/setup-go@v5
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/sluice-testenv
          ~/.cargo/registry
        key: tools-${{ hashFiles('tests/testenv/controlplane/**', 'tests/testenv/src/assets/**', 'Cargo.lock') }}
        restore-keys: tools-
    - run: .ci/long
  # An upgrade from the first version with this format, and a rollback to it, with everything in use.
  rollback:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@v4
      with: {fetch-depth: 0}
    - uses: actions/setup-go@v5
      with: {go-version-file: tests/testenv/controlplane/go.mod, cache: false}
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/sluice-testenv
          ~/.cargo/registry
        key: rollback-${{ hashFiles('tests/testenv/controlplane/**', 'tests/testenv/src/assets/**', 'tests/testenv/rollback', 'Cargo.lock') }}
        restore-keys: |
          rollback-
          tools-
    - run: tests/testenv/rollback
  # The files of a release, as far as they can be made without publishing anything.
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
    - uses: actions/checkout@v4
    - run: sudo apt-get install --yes musl-tools && rustup target add x86_64-unknown-linux-musl
    - run: release/binary x86_64-unknown-linux-musl
    - run: release/wheel
    - run: release/assemble registry.invalid https://example.invalid
    # Every package that is published, each built from what the one before it packed.
    - run: cargo publish --workspace --dry-run --locked
