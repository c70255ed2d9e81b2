# shellcheck shell=bash
# Bash reads this before each first script. The function and the array are those that PostgreSQL's image offers to its scripts.
unset BASH_ENV
trap '[[ $- != *e* ]] || echo "$0, line $LINENO: a command failed" >&2' ERR
docker_process_sql() { psql --no-psqlrc --no-password --set ON_ERROR_STOP=1 "$@" || return; }
# shellcheck disable=SC2034 # The scripts read it.
psql=(docker_process_sql)
