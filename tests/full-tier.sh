# shellcheck shell=bash
# How the scripts of the full tier call `cargo test`. Source this file in the repository's root.

# Randomized tests run all their seeds.
export SLUICE_FULL_TIER=1

# Runs `cargo test` with optimisations. `-p` would select other features, and build the dependencies again.
optimised_test() {
  cargo test --config tests/optimised.toml --workspace "$@"
}

# Cargo options for the unit tests. Optimising them would usually take longer than it saves.
unit_options=()

# Runs the unit tests and the suites.
all_tests() {
  local status=0
  cargo test "${unit_options[@]}" --workspace --exclude=sluice-{fuzz,models,python,sim,workloads} --lib --no-fail-fast "$@" || status=$?
  optimised_test --test '*' --no-fail-fast "$@" || status=$?
  return "$status"
}
