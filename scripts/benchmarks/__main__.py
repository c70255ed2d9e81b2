"""Runs the same workloads on Cairn and on PostgreSQL, in alternation. A ratio above 1 means that Cairn is faster.

With three nodes the clients are spread over all of them, and PostgreSQL is a primary with two standbys (ANY 1
synchronous). Cairn runs at its default level, SERIALIZABLE, and PostgreSQL at READ COMMITTED. Both have 1 GiB of
cache and sync their logs. The exit code is 1 if a workload failed.
"""

import argparse
import json
import statistics
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from . import backup, growth, large, servers, tpch, workloads
from .comparison import Comparison

DEFAULT_GROUPS: dict[str, Callable[[Comparison], None]] = {
    "pgbench": workloads.pgbench,
    "scan": workloads.scan,
    "bulk": workloads.bulk,
    "sysbench": workloads.sysbench,
    "orm": workloads.orm,
    "queue": workloads.queue,
}
GROUPS = {
    **DEFAULT_GROUPS,
    "queue-endurance": workloads.queue_endurance,
    "tpcc": workloads.tpcc,
    "tpch": tpch.run,
    "backup": backup.run,
    "growth-transactions": growth.transactions,
    "growth-queries": growth.queries,
    "bulk-scattered": workloads.bulk_scattered,
    "spill": large.spill,
    "large-copy": large.copy,
    "distribution": large.distribution,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench", description=__doc__)
    groups_help = f"any of {', '.join(GROUPS)}; by default the first six"
    parser.add_argument("groups", nargs="*", default=list(DEFAULT_GROUPS), metavar="GROUP", help=groups_help)
    parser.add_argument("--cairn", required=True, help="the release binary")
    parser.add_argument("--postgres", type=Path, required=True, help="the directory of initdb and pg_ctl")
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1)
    parser.add_argument("--cache", default="1GiB", help="the cache of each Cairn node")
    parser.add_argument("--seconds", type=int, default=8, help="length of one round")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--interval", type=int, default=60, help="seconds in each fifth of queue-endurance")
    parser.add_argument("--scale", type=int, default=10, help="pgbench's scale")
    parser.add_argument("--warehouses", type=int, default=10, help="the size of tpcc, which has a client for each")
    parser.add_argument("--backup-scale", type=int, default=70, help="pgbench's scale for backup; 70 is 1 GiB")
    parser.add_argument("--tpch-scale", type=float, default=1)
    parser.add_argument("--timeout", type=int, default=120, help="seconds for one TPC-H query")
    parser.add_argument("--port", type=int, default=25400, help="this and the next 99 ports are used")
    parser.add_argument("--json", type=Path, help="write the ratios to this file")
    options = parser.parse_args()
    if unknown := [group for group in options.groups if group not in GROUPS]:
        parser.error(f"unknown group {unknown[0]}; choose from {', '.join(GROUPS)}")
    if "tpch" in options.groups and not tpch.SUITE.is_file():
        parser.error(f"tpch needs {tpch.SUITE}; set CAIRN_SUITES")
    return options


def main() -> int:
    options = parse_arguments()
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        work.chmod(0o755)
        postgres = stack.enter_context(servers.postgres(options.postgres, options.nodes, options.port + 90, work))
        cairn = stack.enter_context(servers.cairn(options.cairn, options.nodes, options.cache, options.port, work))
        version = str(postgres.run("show server_version")[0][0]).split()[0]
        print(f"{f'{options.nodes} node(s)':26}{f'PostgreSQL {version}':>17}{'Cairn':>13}{'ratio':>8}")
        comparison = Comparison(postgres, cairn, options, work)
        for group in dict.fromkeys(options.groups):
            GROUPS[group](comparison)
    if options.json:
        options.json.write_text(json.dumps(comparison.ratios, indent=1))
    finished = [ratio for ratio in comparison.ratios.values() if ratio > 0]
    failed = len(comparison.ratios) - len(finished)
    mean = statistics.geometric_mean(finished) if finished else 0
    print(f"geometric mean {mean:.2f}, worst {min(comparison.ratios.values()):.2f}, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
