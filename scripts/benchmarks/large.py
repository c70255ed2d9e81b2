"""Statements that exceed their memory, and the distribution of large queries over the nodes."""

import hashlib
import time
from functools import partial
from pathlib import Path

import psycopg

from .comparison import Comparison
from .memory import memory_growth
from .servers import Server

# PostgreSQL's work_mem is the same. The rows have ten times that.
STATEMENT_MEMORY = "64MB"
SPILLED_ROWS = 3_200_000
SPILLING = {
    "sort": "select count(*) from (select payload from wide order by payload offset 1) sorted",
    "join": "select count(a.payload), count(b.payload) from wide a join wide b on a.k = b.k + 1",
    "group": "select count(*), sum(total) from (select sum(k) as total from wide group by payload) groups",
    "distinct": "select count(distinct payload), percentile_disc(0.5) within group (order by k) from wide",
    "array-agg": "select sum(cardinality(list)) from (select array_agg(payload) list from wide group by k % 1000) g",
}

COPY_BYTES = 2 << 30

DISTRIBUTED = {
    "aggregate": "select k % 100, count(*), sum(id) from facts group by 1 order by 1",
    "join": "select count(*), sum(a.id - b.id) from facts a join others b on a.k = b.k",
}
REPEATS = 5


def spill(c: Comparison) -> None:
    """A scan first fills the caches, which are not part of a statement's memory."""
    columns = f"i as id, i * 7919::bigint % {SPILLED_ROWS} as k, rpad('', 200, md5(i::text)) as payload"
    c.prepare(f"create table wide as select {columns} from generate_series(1, {SPILLED_ROWS}) i", "analyze wide")
    c.prepare("select max(payload), max(k) from wide")

    def run(query: str, server: Server) -> object:
        with psycopg.connect(server.dsn, autocommit=True) as connection:
            if server is c.servers[1]:
                connection.execute(f"set statement_memory = '{STATEMENT_MEMORY}'")
            return connection.execute(query).fetchall()

    for name, query in SPILLING.items():
        time.sleep(3)  # The allocator returns what the last statement has freed.
        with memory_growth(c.servers[1], "  memory of a node"):
            c.duration(f"spill-{name}", partial(run, query))


def copy(c: Comparison) -> None:
    """One COPY into an existing table, with the first scan after it, which waits for any work that is left."""
    path = c.work / "rows"
    with path.open("wb") as file:
        for number in range(COPY_BYTES // 512):
            file.write(b"%010d\t%s\n" % (number, hashlib.shake_128(b"%d" % number).hexdigest(50).encode() * 5))
    c.prepare("create table loaded (id bigint primary key, payload text)")

    def load(server: Server) -> object:
        with psycopg.connect(server.dsn, autocommit=True) as connection, path.open("rb") as file:
            began = time.monotonic()
            with connection.cursor().copy("copy loaded from stdin") as stream:
                while data := file.read(1 << 20):
                    stream.write(data)
            print(f"  {server.name} commits after {time.monotonic() - began:.1f} s", flush=True)
            return connection.execute("select count(*) from loaded").fetchall()

    with memory_growth(c.servers[1], "  memory of a node"):
        c.duration("copy-and-count", load)


def distribution(c: Comparison) -> None:
    """For --nodes 3. The bytes are all that crosses the loopback interface, so nothing else should use it."""
    cairn = c.servers[1]
    for table in ("facts", "others"):
        c.prepare(f"create table {table} (id int primary key, k bigint)")
        cairn.run(f"alter table {table} split at values (333333), (666666)")
        c.prepare(f"insert into {table} select i, i * 7919::bigint % 1000000 from generate_series(1, 1000000) i")
        c.prepare(f"analyze {table}")
    time.sleep(20)  # The leaders spread over the nodes.
    nodes = [Server(cairn.name, [port], [pid]) for port, pid in zip(cairn.ports, cairn.pids, strict=True)]
    for name, query in DISTRIBUTED.items():
        c.duration(f"distributed-{name}", partial(Server.run, statement=query), repeats=3)
        sent, before = _loopback_bytes(), [node.cpu_seconds() for node in nodes]
        for _ in range(REPEATS):
            cairn.run(query)
        used = [node.cpu_seconds() - start for node, start in zip(nodes, before, strict=True)]
        shares = ", ".join(f"{seconds / (sum(used) or 1):.0%}" for seconds in used)
        print(f"  {(_loopback_bytes() - sent) / REPEATS / 1000:,.0f} kB a query; shares of the CPU time: {shares}")


def _loopback_bytes() -> int:
    return int(Path("/sys/class/net/lo/statistics/tx_bytes").read_text())
