# shellcheck shell=bash
# Sourced by scripts that need a cluster on loopback. It provides `start_nodes COUNT [FLAGS]`, `stop_nodes [--keep]`, and $work, a
# directory that is kept only if the script fails. Node N takes clients at port BASE + N.
# shellcheck source=scripts/binary.sh
. "$(dirname "${BASH_SOURCE[0]}")/binary.sh"
[ -x "$cairn" ] || { echo "There is no $cairn: run make build"; exit 1; }
work=$(mktemp -d)
: "${BASE:=31400}"
export CAIRN=$cairn BASE CAIRN_CLUSTER_DIR="$work/cluster" PGHOST=127.0.0.1 PGPORT=$((BASE + 1)) PGUSER=root PGDATABASE=cairn
cluster="$PWD/deploy/local-cluster"

start_nodes() { "$cluster" up "$1" -- "${@:2}"; }
# shellcheck disable=SC2120 # --keep is optional
stop_nodes() { "$cluster" down "$@"; }

# Starts the PostgreSQL that is on the PATH, and sets $postgres_url.
start_postgres() {
    local port=$((BASE + 99)) unprivileged=(env --chdir "$work")
    mkdir "$work/postgres"
    # PostgreSQL refuses to run as root.
    if [ "$(id -u)" = 0 ]; then
        chmod 755 "$work"
        chown nobody "$work/postgres"
        unprivileged+=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups)
    fi
    "${unprivileged[@]}" initdb -D postgres -A trust -U root -E UTF8 --locale C.UTF-8 --no-sync >/dev/null
    "${unprivileged[@]}" postgres -D postgres -h 127.0.0.1 -p "$port" -k '' -F -c wal_level=logical 2>"$work/postgres.log" &
    # shellcheck disable=SC2034 # it is for the caller
    postgres_pid=$! postgres_url=postgresql://root@127.0.0.1:$port/postgres
    until grep -qs 'ready to accept connections' "$work/postgres.log"; do
        kill -0 "$postgres_pid" 2>/dev/null || { cat "$work/postgres.log" >&2; exit 2; }
        sleep 0.1
    done
}

stop_postgres() {
    kill -INT "$postgres_pid"
    wait "$postgres_pid"
}

clean_up() {
    local code=$?
    jobs -p | xargs -r kill 2>/dev/null || true
    "$cluster" down --keep
    if [ $code = 0 ]; then rm -rf "$work"; else echo "kept: $work"; fi
}
trap clean_up EXIT
