# shellcheck shell=bash
# Sourced: functions that install the tools of the tests, benchmarks and linters on Debian and Ubuntu.

cache=${CAIRN_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/cairn}

apt_install() {
    if ! command -v apt-get >/dev/null; then
        echo "Please install $*, then run this again." >&2
        return 1
    fi
    local sudo=()
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    echo "Installing $* ..." >&2
    "${sudo[@]}" apt-get update -qq >&2 &&
        "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$@" >&2
}

# need_program NAME [PACKAGE]: installs the package, by default the one of the same name.
need_program() {
    command -v "$1" >/dev/null || apt_install "${2:-$1}"
}

# conda_install PREFIX PACKAGE...: installs packages of conda-forge into a folder of their own, once. Fails if none of micromamba, mamba
# and conda is on the PATH, or if a package cannot be had.
conda_install() {
    local conda
    [ ! -e "$1/.installed" ] || return 0
    conda=$(type -P micromamba || type -P mamba || type -P conda) || return 1
    echo "Installing ${*:2} from conda-forge ..." >&2
    rm -rf "$1"
    "$conda" create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "${@:2}" >&2 && touch "$1/.installed"
}

# The folder for a server's programs. Under root a server runs as another user, who cannot read root's home.
servers=$cache
[ "$(id -u)" != 0 ] || servers=/var/cache/cairn

# The PostgreSQL whose answers the tests expect, and a day on which Debian's archive had it. Mirrors drop a package when it is
# superseded, but snapshot.debian.org keeps it.
postgres_version=15.20
postgres_package=$postgres_version-0+deb12u1
postgres_snapshot=http://snapshot.debian.org/archive/debian-security/20270101T000000Z

# unpack_postgres PREFIX [ARCHIVE]: unpacks that version from the system's mirrors or from ARCHIVE. apt checks the signatures, and has
# a state of its own here, so the system does not change.
unpack_postgres() (
    mkdir -p "${1%/*}" && staging=$(mktemp -d "$1.XXXXXX") || exit 1
    trap 'rm -rf "$staging"' EXIT
    cd "$staging" && mkdir -p lists/partial sources && chmod 755 . || exit 1
    apt=(apt-get -qq -o "Dir::State::Lists=$staging/lists" -o "Dir::Cache=$staging" -o "APT::Sandbox::User=$(id -un)" -o Acquire::Retries=1)
    if [ -n "${2:-}" ]; then
        echo "deb [check-valid-until=no signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $2 bookworm-security main" >archive.list
        apt+=(-o "Dir::Etc::SourceList=$staging/archive.list" -o "Dir::Etc::SourceParts=$staging/sources")
    fi
    echo "Fetching PostgreSQL $postgres_version from ${2:-the mirrors of the system} ..."
    # A source that has nothing to do with PostgreSQL may fail.
    "${apt[@]}" update || true
    "${apt[@]}" download {postgresql-15,postgresql-client-15}="$postgres_package" || exit 1
    for package in *.deb; do dpkg-deb --extract "$package" root || exit 1; done
    # Another run may have been faster.
    mv --no-target-directory root "$1" 2>/dev/null || [ -d "$1" ]
) >&2

# Sets PG_BIN, the directory of PostgreSQL's programs, and puts it on the PATH. On Debian 12 they have the exact version above, and the
# system's package only supplies their libraries. Where that version cannot be had, they are the system's.
need_postgres() {
    if [ -z "${PG_BIN:-}" ]; then
        PG_BIN=/usr/lib/postgresql/15/bin
        if [ ! -x "$PG_BIN/initdb" ] && ! apt_install postgresql-15; then
            echo "Install PostgreSQL 15 (see apt.postgresql.org), or set PG_BIN to the directory of its initdb." >&2
            return 1
        fi
        local prefix=$servers/postgresql-$postgres_package
        if grep -qsx VERSION_CODENAME=bookworm /etc/os-release &&
            { [ -d "$prefix" ] || unpack_postgres "$prefix" || unpack_postgres "$prefix" "$postgres_snapshot"; }; then
            PG_BIN=$prefix$PG_BIN
        fi
    fi
    PATH=$PG_BIN:$PATH
}

# True if the server in PG_BIN is newer than the exact version, so that its answers may have changed.
is_postgres_newer() {
    local version
    read -r _ _ version _ < <("$PG_BIN/postgres" --version)
    ! printf '%s\n' "$version" "$postgres_version" | sort --version-sort --check=quiet
}

# Exports PG18_BIN, the directory of PostgreSQL 18's programs, with pgvector if possible. Fails if they cannot be had.
need_postgres_18() {
    export PG18_BIN=${PG18_BIN:-/usr/lib/postgresql/18/bin}
    [ ! -x "$PG18_BIN/initdb" ] || return 0
    local prefix=$servers/postgresql-18
    { conda_install "$prefix" postgresql=18.6 pgvector=0.8.1 || conda_install "$prefix" postgresql=18.6; } && PG18_BIN=$prefix/bin
}

# Exports CAIRN_POSTGIS_BIN, the directory of the programs of a PostgreSQL with PostGIS 3.6. Fails if they cannot be had.
need_postgis() {
    local prefix=$servers/postgis
    [ -n "${CAIRN_POSTGIS_BIN:-}" ] || conda_install "$prefix" postgresql=18.6 postgis=3.6.3 geos=3.14.1 proj=9.8.1 || return 1
    export CAIRN_POSTGIS_BIN=${CAIRN_POSTGIS_BIN:-$prefix/bin}
}

# need_python PACKAGE...: installs packages, in the versions of requirements.txt, into a virtual environment in the build
# cache, and puts it on the PATH.
need_python() {
    local venv=$cache/venv
    if ! "$venv/bin/python" -m pip --version >/dev/null 2>&1; then
        python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv
        python3 -m venv --clear "$venv"
    fi
    "$venv/bin/python" -m pip install --quiet --disable-pip-version-check \
        --constraint "$(dirname "${BASH_SOURCE[0]}")/requirements.txt" "$@" >&2
    PATH=$venv/bin:$PATH
}

# need_benchmark_programs ARGUMENT...: installs PostgreSQL, sysbench and ss, and what the arguments `tpch`, `vectors` and `maps` need.
need_benchmark_programs() {
    if [[ " $* " == *" maps "* ]]; then need_postgis && PG_BIN=$CAIRN_POSTGIS_BIN; fi
    if [[ " $* " == *" vectors "* ]]; then need_postgres_18 && PG_BIN=$PG18_BIN; fi
    need_postgres
    export PG_BIN
    need_program sysbench
    need_program ss iproute2
    [[ " $* " != *" tpch "* ]] || need_python tpchgen-cli
}

# Installs the programs with which testbed injects faults, if possible. Without them it names the faults that it leaves out.
need_fault_programs() {
    { need_program ip iproute2 && need_program nft nftables && need_program strace; } || true
}

# Installs the programs that tests run beside Cairn: PostgreSQL, SQLite, a browser, a Kafka broker and, if possible, an S3 server.
need_test_programs() {
    need_postgres
    export CAIRN_POSTGRES_BIN=$PG_BIN
    need_program chromedriver chromium-driver
    need_program kcat
    need_program sqlite3
    need_program ss iproute2
    # Debian has no SeaweedFS.
    if ! command -v weed >/dev/null && conda_install "$cache/seaweedfs" seaweedfs; then
        PATH=$PATH:$cache/seaweedfs/bin
    fi
}
