# shellcheck shell=bash
# Sourced. Sets $target, cargo's build directory, and $cairn, the release binary in it or the one that CAIRN names.
# scripts/cargo uses a directory that all clones share, and plain cargo uses ./target.
target=${CARGO_TARGET_DIR:-${CAIRN_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/cairn}/target}
[ -n "${CARGO_TARGET_DIR:-}" ] || [ -x "$target/release/cairn" ] || target=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/target
# shellcheck disable=SC2034 # it is for the caller
cairn=${CAIRN:-$target/release/cairn}

# Builds the release binary of testbed, and $cairn if it is missing.
build_testbed() (
    cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
    export CARGO_TARGET_DIR=$target
    scripts/cargo build --release --bin testbed >&2 || exit
    [ -x "$cairn" ] || [ "$cairn" != "$target/release/cairn" ] || scripts/cargo build --release --bin cairn >&2
)

# exec_testbed ARGUMENT...: replaces this shell with the release build of testbed, which is built first if it is missing or older than
# its sources.
exec_testbed() {
    local testbed=$target/release/testbed sources
    sources=$(dirname "${BASH_SOURCE[0]}")/../crates/testing/testbed/src
    if [ ! -x "$testbed" ] || [ -n "$(find "$sources" -type f -newer "$testbed" -print -quit)" ]; then build_testbed; fi
    exec "$testbed" "$@"
}
