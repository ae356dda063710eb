# A tag such as v0.1.0 builds, signs and publishes a release. Every step is a script that also runs locally:
# release/README.md.
#
# It publishes to ghcr.io/OWNER with GitHub's own token. For another registry, set the repository variable REGISTRY, with its
# path, and the secrets REGISTRY_USER and REGISTRY_PASSWORD.
name: Release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}
env:
  REGISTRY: ${{ vars.REGISTRY }}
jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - run: rustup toolchain install
    - run: release/check "$GITHUB_REF_NAME"
    - run: release/check-docs

  # This includes the rehearsal.
  ci:
    needs: check
    uses: ./.github/workflows/ci.yml

  binary:
    needs: check
    strategy:
      matrix:
        include:
        - {runner: ubuntu-24.04, target: x86_64-unknown-linux-musl}
        - {runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl}
        - {runner: macos-15, target: aarch64-apple-darwin}
        - {runner: macos-15, target: x86_64-apple-darwin}
    runs-on: ${{ matrix.runner }}
    steps:
    - uses: actions/checkout@v7
    - if: runner.os == 'Linux'
      run: sudo apt-get update && sudo apt-get install --yes musl-tools
    - run: rustup toolchain install && rustup target add ${{ matrix.target }}
    - run: release/binary ${{ matrix.target }}
    - uses: actions/upload-artifact@v7
      with: {name: "${{ matrix.target }}", path: dist, if-no-files-found: error}

  # The package for Python, for the same platforms.
  wheel:
    needs: check
    strategy:
      matrix:
        include:
        - {runner: ubuntu-24.04, target: x86_64-unknown-linux-gnu}
        - {runner: ubuntu-24.04, target: x86_64-unknown-linux-musl}
        - {runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu}
        - {runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl}
        - {runner: macos-15, target: aarch64-apple-darwin}
        - {runner: macos-15, target: x86_64-apple-darwin}
    runs-on: ${{ matrix.runner }}
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - run: rustup toolchain install && rustup target add ${{ matrix.target }}
    - run: release/wheel ${{ matrix.target }}
    - uses: actions/upload-artifact@v7
      with: {name: "wheel-${{ matrix.target }}", path: dist, if-no-files-found: error}

  publish:
    needs: [ci, binary, wheel]
    runs-on: ubuntu-24.04
    permissions:
      contents: write     # the release
      packages: write     # image and chart
      id-token: write     # the identity that cosign signs with
    env:
      GH_TOKEN: ${{ github.token }}
      REGISTRY_USER: ${{ secrets.REGISTRY_USER || github.actor }}
      REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - uses: actions/download-artifact@v8
      with: {path: dist, merge-multiple: true}
    - uses: sigstore/cosign-installer@v4.1.4
    # release/sbom runs Cargo.
    - run: rustup toolchain install
    - run: release/assemble "$(release/registry)" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
    - run: release/login "$(release/registry)"
    - run: release/publish "$(release/registry)"

  # Requires GitHub Pages with the source "GitHub Actions", and an environment that accepts tags.
  site:
    needs: publish
    runs-on: ubuntu-24.04
    permissions: {contents: read, pages: write, id-token: write}
    environment: github-pages
    steps:
    - uses: actions/checkout@v7
    - uses: actions/setup-python@v7
      with: {python-version-file: .python-version}
    - run: rustup toolchain install && cargo install mdbook --version 0.5.2 --locked
    - run: release/site "$GITHUB_REF_NAME"
    - uses: actions/upload-pages-artifact@v5
      with: {path: target/site}
    - uses: actions/deploy-pages@v5
