# Sourced: $target is the folder that cargo builds into, $cairn the release binary in it, or the one that CAIRN names. `make build` builds into
# a folder that all clones share, cargo by itself into ./target.
target=${CARGO_TARGET_DIR:-${CAIRN_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/cairn}/target}
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
[ -n "${CARGO_TARGET_DIR:-}" ] || [ -x "$target/release/cairn" ] || target=$here/target
cairn=${CAIRN:-$target/release/cairn}
