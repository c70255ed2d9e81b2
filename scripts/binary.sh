# shellcheck shell=bash
# Sourced. Sets $target, cargo's build directory, and $cairn, the release binary in it or the one that CAIRN names.
# scripts/cargo uses a directory that all clones share, and plain cargo uses ./target.
target=${CARGO_TARGET_DIR:-${CAIRN_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/cairn}/target}
[ -n "${CARGO_TARGET_DIR:-}" ] || [ -x "$target/release/cairn" ] || target=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/target
# shellcheck disable=SC2034 # it is for the caller
cairn=${CAIRN:-$target/release/cairn}

# exec_testbed ARGUMENT...: replaces this shell with the release build of testbed, which is built first if it is missing.
exec_testbed() {
    [ -x "$target/release/testbed" ] || CARGO_TARGET_DIR=$target "$(dirname "${BASH_SOURCE[0]}")/cargo" build --release --bin testbed >&2
    exec "$target/release/testbed" "$@"
}
