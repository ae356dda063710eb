# Optional shortcuts for https://just.systems. Each recipe only calls a script or Cargo.

set positional-arguments

# List the recipes
default:
    @just --list --unsorted

# Start a local control plane, where 24 pods queue for 3 slots; `--keep` leaves it running
demo *args:
    cargo run --example demo -- "$@"

# Run the unit tests, and the main features on a real API server
test *args:
    cargo test "$@"

# Run the tests that `test` leaves out, or some of them, such as `--test it scenarios::locks`
test-full *args:
    tests/run "$@"

# Run shellcheck, ruff, actionlint, rustfmt, cargo deny and clippy
lint:
    .ci/lint

# Run what every change must pass: lint, test, demo, and test-full
ci:
    .ci/run

# Run 1,000 seeds of the core's histories, the simulation and the SDK workloads
seeds:
    .ci/seeds

# Run those seeds, the seeded bugs, longer chaos runs, the long integration tests and all models
long:
    .ci/long

# Test the released image, chart and wheel on real nodes
e2e *args:
    .ci/e2e "$@"

# Run the manual's snippets in Airflow, Dagster, Prefect, Argo CD and Kustomize
engines:
    .ci/engines

# Run the README's installation, with Docker and kind
readme:
    .ci/readme

# Regenerate the CRDs, the reference pages, the chart's keys, install*.yaml and the golden files
generate:
    cargo run --bin sluice -- crds
    cp crds/*.yaml charts/sluice/files/crds/
    cargo run --bin sluice-dev
    release/values-page
    SLUICE_BLESS=1 tests/run --test it -- chart::install chart::policy_page
    SLUICE_BLESS=1 cargo test --lib testing::scenario
    INSTA_UPDATE=always tests/run --test it -- cli::change cli::help cli::query

# Merge tests/seeded-bugs/*.patch with your changes, when the lint reports that they no longer apply
refresh-seeded-bugs:
    .ci/seeded-bugs refresh

# Record docs/images from the demo and from Chromium
record-images:
    examples/demo/record.py
    SLUICE_PICTURES=docs/images tests/run --test it cli::ui::page_is_accessible

# Record tests/data/kubelet from real nodes
record-kubelets:
    SLUICE_BLESS=1 .ci/e2e
    SLUICE_BLESS=1 .ci/e2e --kubernetes 1.34

# Start a control plane, and print its KUBECONFIG
up:
    cargo run --bin sluice-testenv -- up

# Run a controller against the cluster of KUBECONFIG
controller:
    kubectl apply -f crds
    cargo run --bin sluice -- controller

# Build the manual in target/site, and check its links; needs mdBook 0.5
site:
    release/site

# Release to a registry on 127.0.0.1, and install from it
rehearse *args:
    release/rehearse "$@"
