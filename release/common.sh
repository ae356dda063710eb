# Shared by the scripts of this folder: the repository's root as working directory, the version, and where assets go.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)
# The Rust target of this machine. On Linux, $1 is the C library.
host_target() {
  case $(uname -sm) in
    "Darwin arm64") echo aarch64-apple-darwin ;;
    Darwin*) echo "$(uname -m)-apple-darwin" ;;
    *) echo "$(uname -m)-unknown-linux-$1" ;;
  esac
}
# macOS before 15 has no sha256sum.
command -v sha256sum > /dev/null || sha256sum() { shasum -a 256 "$@"; }
dist=${DIST:-dist}
mkdir -p "$dist"
