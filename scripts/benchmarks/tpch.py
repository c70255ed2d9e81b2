"""TPC-H. The schema and queries come from an external sqllogictest suite, and the data from tpchgen-cli."""

import os
import random
import statistics
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import psycopg

from . import clients
from .comparison import Comparison
from .servers import Server

SUITE = Path(os.environ.get("CAIRN_SUITES", "../shared/suites")) / "tpch-pg/tpch_sf001.slt"


def run(c: Comparison) -> None:
    blocks = SUITE.read_text().split("\n\n")
    records = [block.split("\n", 1) for block in blocks if block.startswith(("statement", "query"))]
    data = c.work / "tpch"
    clients.call("tpchgen-cli", "csv", "-s", str(c.options.tpch_scale), f"--output-dir={data}")
    c.prepare(*(text for _, text in records if text.startswith("CREATE TABLE")))
    c.duration("tpch-load", partial(_load, data))
    c.prepare(*(text for _, text in records if text.startswith("create view")))
    queries = [text.split("\n----")[0] for head, text in records if head.startswith("query")]
    for number, query in enumerate(queries, 1):
        c.duration(f"tpch-q{number}", partial(_sorted_rows, query, c.options.timeout), repeats=2)
    _point_reads_beside(c, queries)


def _point_reads_beside(c: Comparison, queries: list[str]) -> None:
    """Prints Cairn's latency for one client that reads customers by key, while another runs each query once."""
    dsn, times = c.servers[1].dsn, []
    command = ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-o", os.devnull, *(f"--command={it}" for it in queries), dsn]
    with psycopg.connect(dsn, autocommit=True) as connection, subprocess.Popen(command) as reports:
        while reports.poll() is None:
            began = time.monotonic()
            connection.execute("select c_name from customer where c_custkey = %s", [random.randrange(1, 1000)])
            times.append(1000 * (time.monotonic() - began))
    if reports.returncode:
        sys.exit("a TPC-H query failed beside the point reads")
    percentiles = statistics.quantiles(times, n=100)
    print(f"{len(times):,} point reads beside the queries: p50 {percentiles[49]:.1f} ms, p99 {percentiles[98]:.1f} ms")


def _load(data: Path, server: Server) -> None:
    for path in sorted(data.glob("*.csv")):
        copy = f"\\copy {path.stem} from {path} csv header"
        clients.call("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-c", copy, server.dsn)
    # Without these indexes PostgreSQL needs hours for Q17 and Q20, which would flatter Cairn.
    for index in ("lineitem (l_partkey, l_suppkey)", "orders (o_custkey)"):
        server.run(f"create index on {index}")
    server.run("vacuum analyze")


def _sorted_rows(query: str, timeout_s: int, server: Server) -> list[tuple[object, ...]]:
    return sorted(server.run(query, timeout_s), key=repr)
