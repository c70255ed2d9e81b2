"""Cairn against itself with ten times the data. A ratio of 1 means the same time for a transaction, or for a row."""

import sys
import time
from collections.abc import Callable

import psycopg

from . import clients
from .comparison import Comparison
from .servers import Server

FACTOR = 10
SCRIPTS = {"select-prepared": ["-S"], "simple-update": ["-N"], "tpcb": []}
ROWS = 500_000
# Both sizes exceed it, so that both spill.
STATEMENT_MEMORY = "16MB"
# Each with the count that it returns first for a table of so many rows.
QUERIES: dict[str, tuple[str, Callable[[int], int]]] = {
    "scan": ("select count(*), sum(k) from {0} where id % 7 = 3", lambda rows: (rows + 4) // 7),
    "sort": ("select count(*) from (select payload from {0} order by payload offset 1) sorted", lambda rows: rows - 1),
    "join": ("select count(a.payload), count(b.payload) from {0} a join {0} b on a.k = b.k + 1", lambda rows: rows - 1),
    "group": ("select count(*) from (select payload, sum(k) from {0} group by payload) groups", lambda rows: rows),
}


def transactions(c: Comparison) -> None:
    """pgbench at --scale and at ten times that. Reads warm the caches for half a second per unit of scale."""
    cairn, seconds = c.servers[1], c.options.seconds * c.options.rounds
    rates = []
    for scale in (c.options.scale, FACTOR * c.options.scale):
        clients.call("pgbench", "-iq", f"-s{scale}", cairn.dsn)
        clients.pgbench(cairn, scale // 2 + 1, "-S", "-Mprepared")
        rates.append([clients.pgbench(cairn, seconds, *script, "-Mprepared") for script in SCRIPTS.values()])
    for name, small, large in zip(SCRIPTS, *rates, strict=True):
        c.record(f"growth-{name}", ["", f"{large:,.0f}/s"], small and large / small, f"with a tenth: {small:,.0f}/s")


def queries(c: Comparison) -> None:
    """Each query runs three times, since the first ones overlap the work that the load leaves. The fastest counts."""
    cairn = c.servers[1]
    times = []
    for table, rows in (("smaller", ROWS), ("larger", FACTOR * ROWS)):
        columns = f"i as id, i * 7919::bigint % {rows} as k, repeat(md5(i::text), 2) as payload"
        cairn.run(f"create table {table} as select {columns} from generate_series(1, {rows}) i")
        cairn.run(f"analyze {table}")
        runs = [(query.format(table), count(rows)) for query, count in QUERIES.values()]
        times.append([min(_seconds(cairn, query, count) for _ in range(3)) for query, count in runs])
    for name, small, large in zip(QUERIES, *times, strict=True):
        remark = f"{large / small:.1f} times the {small * 1000:,.0f} ms of a tenth"
        c.record(f"growth-{name}", ["", f"{large * 1000:,.0f} ms"], FACTOR * small / large, remark)


def _seconds(server: Server, query: str, count: int) -> float:
    with psycopg.connect(server.dsn, autocommit=True) as connection:
        connection.execute(f"set statement_memory = '{STATEMENT_MEMORY}'")
        began = time.monotonic()
        [row] = connection.execute(query).fetchall()
        if row[0] != count:
            sys.exit(f"{query} returns {row[0]} instead of {count}")
        return time.monotonic() - began
