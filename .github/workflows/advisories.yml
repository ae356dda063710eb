# Advisories appear while the code does not change, so this runs every week.
name: Advisories
on:
  schedule: [{cron: "17 5 * * 1"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
    - uses: actions/checkout@v7
    - run: rustup toolchain install
    - run: .ci/advisories
