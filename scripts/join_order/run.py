"""Runs the Join Order Benchmark on Cairn and PostgreSQL over generated data, and measures the time of planning.

It creates a database on each server, and drops it afterwards. A ratio is PostgreSQL's time divided by Cairn's, each the
best of the runs and including planning. The exit code is 1 if a result differs or Cairn exceeds the time limit.
"""

import argparse
import contextlib
import re
import secrets
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TypeAlias

import movies
import psycopg

Connection: TypeAlias = psycopg.Connection[tuple[Any, ...]]

SLOW_RATIO = 0.33

ORM_QUERY = """
    SELECT t.*, k.*, c.*, n.*, r.* FROM title t JOIN kind_type k ON k.id = t.kind_id
    JOIN cast_info c ON c.movie_id = t.id LEFT JOIN name n ON n.id = c.person_id LEFT JOIN role_type r ON r.id = c.role_id
    WHERE t.production_year > 2000 AND k.kind = 'movie' ORDER BY t.id DESC LIMIT 20"""

CHAIN_QUERY = "SELECT count(*) FROM movie_link l0 " + " ".join(
    f"JOIN movie_link l{number} ON l{number}.id = l{number - 1}.linked_movie_id" for number in range(1, 64)
)


def read_queries(folder: Path) -> dict[str, str]:
    paths = (path for path in folder.glob("*.sql") if re.fullmatch(r"\d+[a-z]", path.stem))
    return {path.stem: path.read_text() for path in sorted(paths, key=lambda path: (len(path.stem), path.stem))}


@contextlib.contextmanager
def scratch_database(url: str) -> Iterator[Connection]:
    name = f"join_order_{secrets.token_hex(4)}"
    with psycopg.connect(url, autocommit=True) as server:
        server.execute(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'")
        try:
            with psycopg.connect(url, dbname=name, autocommit=True, prepare_threshold=None) as connection:
                yield connection
        finally:
            server.execute(f"DROP DATABASE {name} WITH (FORCE)")


def load(servers: list[Connection], generator: movies.Generator) -> None:
    for table in movies.TABLES:
        rows = list(generator.rows(table))
        for server in servers:
            server.execute(movies.table_definition(table))
            with server.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                for row in rows:
                    copy.write_row(row)
            for statement in [*movies.index_definitions(table), f"VACUUM ANALYZE {table}"]:
                server.execute(statement)


def best_of(server: Connection, query: str, runs: int) -> tuple[float, list[tuple[Any, ...]] | None]:
    """The time in milliseconds and the rows. There are no rows if the time limit was exceeded."""
    times, rows = [], None
    for run in range(runs):
        # A name of its own keeps the statement out of the plan cache.
        renamed = f"SELECT * FROM ({query.strip().rstrip(';')}\n) AS run{run}"
        began = time.perf_counter()
        try:
            rows = server.execute(renamed).fetchall()
        except psycopg.errors.QueryCanceled:
            break
        finally:
            times.append((time.perf_counter() - began) * 1000)
    return min(times), rows


def compare(cairn: Connection, postgres: Connection, queries: dict[str, str], runs: int) -> bool:
    """Prints a line for each query and a summary. Returns false if Cairn failed."""
    ratios, failed, with_values = {}, [], 0
    print(f"{'query':8}{'PostgreSQL ms':>14}{'Cairn ms':>12}{'ratio':>8}")
    for name, query in queries.items():
        (expected_ms, expected), (actual_ms, actual) = best_of(postgres, query, runs), best_of(cairn, query, runs)
        ratios[name], remark = expected_ms / actual_ms, ""
        if actual is not None and expected is None:
            remark = "not compared: PostgreSQL exceeded the time limit"
        elif actual is None or actual != expected:
            remark = "Cairn exceeded the time limit" if actual is None else f"expected {expected}, found {actual}"
            failed.append(name)
        with_values += any(value is not None for row in expected or [] for value in row)
        print(f"{name:8}{expected_ms:14.1f}{actual_ms:12.1f}{ratios[name]:8.2f}  {remark}".rstrip(), flush=True)
    slow = [name for name, ratio in ratios.items() if ratio < SLOW_RATIO]
    print(f"{len(ratios)} queries, of which {with_values} find rows; failed: {len(failed)}", *failed)
    print(f"geometric mean: {statistics.geometric_mean(ratios.values()):.2f}; below {SLOW_RATIO}: {len(slow)}", *slow)
    return not failed


def planning_ms(server: Connection, query: str, runs: int) -> float:
    """The median of the planning times that the server reports."""
    times = []
    for run in range(runs):
        plan = server.execute("EXPLAIN (SUMMARY) " + query.replace("SELECT", f"SELECT 1 AS run{run},", 1)).fetchall()
        times += [float(line.split()[2]) for (line,) in plan if line.startswith("Planning Time:")]
    return statistics.median(times)


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench-join-order", description=__doc__)
    parser.add_argument("queries", type=Path, help="the folder with the benchmark's files 1a.sql to 33c.sql")
    parser.add_argument("cairn", help="the URL of Cairn")
    parser.add_argument("postgres", help="the URL of PostgreSQL")
    parser.add_argument("--movies", type=positive, default=20_000, help="each makes 26 rows (default: %(default)s)")
    parser.add_argument("--runs", type=positive, default=2, help="of each query (default: %(default)s)")
    parser.add_argument("--timeout", type=positive, default=5, help="seconds for each run (default: %(default)s)")
    parser.add_argument("--only", nargs="+", metavar="NAME", help="run only these queries, on the same data")
    arguments = parser.parse_args()
    queries = read_queries(arguments.queries)
    chosen = {name: query for name, query in queries.items() if not arguments.only or name in arguments.only}
    if not chosen:
        parser.error(f"{arguments.queries} has no such queries")
    with scratch_database(arguments.cairn) as cairn, scratch_database(arguments.postgres) as postgres:
        load([cairn, postgres], movies.Generator(arguments.movies, movies.vocabulary_of(queries.values())))
        for title, query, runs in [("a five-table ORM query", ORM_QUERY, 21), ("a chain of 64 tables", CHAIN_QUERY, 3)]:
            postgres_ms, cairn_ms = planning_ms(postgres, query, runs), planning_ms(cairn, query, runs)
            print(f"planning {title}: PostgreSQL {postgres_ms:.2f} ms, Cairn {cairn_ms:.2f} ms")
        for server in (cairn, postgres):
            server.execute(f"SET statement_timeout = '{arguments.timeout}s'")
        return 0 if compare(cairn, postgres, chosen, arguments.runs) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except psycopg.Error as error:
        sys.exit(f"bench-join-order: {error}")
