# shellcheck shell=bash
# Sourced by scripts that need a cluster on loopback. It provides `start_nodes COUNT [FLAGS]`, `stop_nodes`, and $work, a
# directory that is kept only if the script fails. Node N takes clients at port BASE + N.
# shellcheck source=scripts/binary.sh
. "$(dirname "${BASH_SOURCE[0]}")/binary.sh"
[ -x "$cairn" ] || { echo "There is no $cairn: run make build"; exit 1; }
work=$(mktemp -d)
: "${BASE:=31400}"
export CAIRN=$cairn BASE CAIRN_CLUSTER_DIR="$work/cluster" PGHOST=127.0.0.1 PGPORT=$((BASE + 1)) PGUSER=root PGDATABASE=cairn
cluster="$PWD/deploy/local-cluster"

start_nodes() { "$cluster" up "$1" -- "${@:2}"; }
stop_nodes() { "$cluster" down; }

clean_up() {
    local code=$?
    jobs -p | xargs -r kill 2>/dev/null || true
    "$cluster" down --keep
    if [ $code = 0 ]; then rm -rf "$work"; else echo "kept: $work"; fi
}
trap clean_up EXIT
