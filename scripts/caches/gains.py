"""Runs the workload of each cache and read-ahead with it and without it, while all others stay on.

It needs psql and pgbench, and prints the rows of the table in docs/internals/caches.md.
"""

import argparse
import os
import shutil
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from local_nodes import Cost, Nodes

Workload = Callable[[Nodes], Cost]

TABLES = """
CREATE TABLE t (id int PRIMARY KEY, r int, n int, a int, b int, pad text);
INSERT INTO t SELECT i, i % 50, i % 1000, i, i % 7, repeat(md5(i::text), 3) FROM generate_series(1, 600000) i;
CREATE TABLE q (id int PRIMARY KEY);
INSERT INTO q SELECT generate_series(1, 20000);
DELETE FROM q WHERE id < 19990;
SELECT count(*) FROM t;
ANALYZE;
"""
POINT = "\\set i random(1, 600000)\nSELECT n FROM t WHERE id = :i;"
HOT_POINT = "\\set i random(1, 4000) * 150\nSELECT n FROM t WHERE id = :i;"
SHORT_SCAN = "\\set i random(1, 60000)\nSELECT sum(n) FROM t WHERE id BETWEEN :i AND :i + 99;"
REPORT = "SELECT r, count(*), sum(n) FROM t GROUP BY r;"
SCATTERED_UPDATE = "UPDATE t SET n = n + 1 WHERE id IN (SELECT i * 199 FROM generate_series(1, 3000) i);"


def once(statements: str) -> Workload:
    return lambda nodes: nodes.run(statements)


def warm(script: str, count: int) -> Workload:
    def workload(nodes: Nodes) -> Cost:
        nodes.repeat(script, count)
        return nodes.repeat(script, count)

    return workload


def best_repetition(query: str, before: str = "") -> Workload:
    def workload(nodes: Nodes) -> Cost:
        costs = []
        for _ in range(4):
            nodes.run(before)
            costs.append(nodes.run(query))
        return min(costs[1:])

    return workload


def read_from_disk(nodes: Nodes) -> Cost:
    """Point reads, while the node's own files keep leaving the page cache."""
    done = threading.Event()

    def evict() -> None:
        while not done.wait(0.02):
            for path in nodes.data.rglob("*.sst"):
                with suppress(FileNotFoundError), path.open("rb") as file:
                    os.fdatasync(file)
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    evictor = threading.Thread(target=evict)
    evictor.start()
    try:
        return nodes.repeat(POINT, 16000, clients=32)
    finally:
        done.set()
        evictor.join()


def scan_ranges(nodes: Nodes) -> Cost:
    """The cost at the slowest gateway."""
    nodes.run(f"""
        CREATE TABLE t (id int PRIMARY KEY, n int);
        ALTER TABLE t SPLIT AT VALUES {", ".join(f"({key})" for key in range(1250, 20000, 1250))};
        INSERT INTO t SELECT i, i FROM generate_series(1, 20000) i;
        ANALYZE t;""")
    return max(min(nodes.run("SELECT sum(n) FROM t;" * 100, node) for _ in range(2)) for node in range(3))


class Case(NamedTuple):
    """A single node starts with TABLES and cold caches. A cluster starts empty."""

    description: str
    workload: Workload
    cache: str = "1GiB"
    nodes: int = 1


CASES = {
    "span-cache": Case("scans of 100 rows", warm(SHORT_SCAN, 10000)),
    "row-cache": Case("point reads of scattered hot rows", warm(HOT_POINT, 30000), "32MiB"),
    "block-cache": Case("point reads beyond the span cache", warm(POINT, 25000), "128MiB"),
    "empty-spans": Case("the head of a queue", warm("SELECT id FROM q ORDER BY id LIMIT 1;", 1500)),
    "column-cache": Case("a repeated report", best_repetition(REPORT)),
    "column-patches": Case("a report after scattered updates", best_repetition(REPORT, SCATTERED_UPDATE)),
    "neighbour-columns": Case("three first reports", once(REPORT + "SELECT sum(a) FROM t; SELECT max(b) FROM t;")),
    "neighbour-leaves": Case("point reads after a start", lambda nodes: nodes.repeat(POINT, 50000)),
    "scan-ahead": Case("the first scan of an UPDATE", once("UPDATE t SET n = 0 WHERE (a + b) % 10 = 3;")),
    "scan-tasks": Case("a repeated search in text", best_repetition("SELECT count(*) FROM t WHERE pad LIKE '%abc%';")),
    "disk-prefetch": Case("point reads from disk by 32 clients", read_from_disk, "16MiB"),
    "ranges-ahead": Case("scans of 16 ranges on three nodes", scan_ranges, "256MiB", nodes=3),
}


def measure(case: Case, loaded: Nodes, *flags: str) -> Cost:
    with tempfile.TemporaryDirectory() as data:
        nodes = Nodes(loaded.binary, loaded.port, Path(data))
        if case.nodes == 1:
            shutil.copytree(loaded.data, data, dirs_exist_ok=True)
        with nodes.running(case.nodes, "--cache", case.cache, *flags):
            if case.nodes == 1:
                nodes.run("EXPLAIN SELECT * FROM t JOIN q USING (id);")  # Loads the catalog and the statistics.
            return case.workload(nodes)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench-caches", description=__doc__)
    parser.add_argument("binary", help="the cairn binary to measure")
    parser.add_argument("--only", nargs="+", choices=CASES, default=list(CASES), metavar="NAME", help="some caches")
    parser.add_argument("--port", type=int, default=25400, help="this and the next eight ports are used")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as data:
        loaded = Nodes(options.binary, options.port, Path(data))
        with loaded.running(1, "--cache", "1GiB"):
            loaded.run(TABLES)
        for name in options.only:
            case = CASES[name]
            on, off = measure(case, loaded), measure(case, loaded, "--without-cache", name)
            print(f"| `{name}` | {case.description} | {off.elapsed / on.elapsed:.2f} | {off.cpu / on.cpu:.2f} |")


if __name__ == "__main__":
    main()
