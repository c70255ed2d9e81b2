"""Measures vector search on running servers: exact, through an HNSW index, and after half of the rows were replaced.

One client asks for the ten nearest rows by cosine distance. Each result is a line of JSON. The table bench_vectors is created
and dropped. Without a URL, only the cache of embeddings is filled.
"""

import argparse
import json
import struct
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import embeddings
import filters
import numpy as np
import psycopg

NEIGHBOURS = 10
BREADTHS = (10, 20, 25, 30, 35, 40, 50, 60, 80, 120, 240)
EXACT_QUERIES = 30
REPLACED_TOGETHER = 500
SEARCH = f"SELECT id FROM bench_vectors ORDER BY embedding <=> %s::vector LIMIT {NEIGHBOURS}"


def literal(vector: Any) -> str:
    return "[" + ",".join(f"{element:.8g}" for element in vector.tolist()) + "]"


def synthetic(count: int) -> Any:
    """Unit vectors that each mix two of 2,000 topics with noise. As in embeddings, a few directions have most of the variance."""
    generator = np.random.default_rng(0)
    topics = generator.standard_normal((2000, embeddings.DIMENSIONS), dtype=np.float32)
    vectors = 0.6 * generator.standard_normal((count, embeddings.DIMENSIONS), dtype=np.float32)
    for weight in (1.0, 0.5):
        vectors += weight * generator.choice(topics, count)
    vectors /= np.sqrt(np.arange(embeddings.DIMENSIONS) + 10)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def insert(connection: Any, ids: range, vectors: Any) -> None:
    header = struct.pack(">HH", embeddings.DIMENSIONS, 0)
    with connection.cursor().copy("COPY bench_vectors FROM STDIN (FORMAT binary)") as copy:
        copy.set_types(["int4", "bytea"])
        for row in ids:
            copy.write_row((row, header + vectors[row].astype(">f4").tobytes()))


def neighbours(queries: Any, vectors: Any, ids: range) -> list[set[int]]:
    """The true result of each query, if the table holds the rows `ids`."""
    similarities = queries @ vectors[ids.start : ids.stop].T
    return [set(np.argpartition(-row, NEIGHBOURS)[:NEIGHBOURS] + ids.start) for row in similarities]


def search(connection: Any, queries: Any, expected: list[set[int]]) -> dict[str, float]:
    """Recall and speed with warm caches."""
    texts = [literal(query) for query in queries]
    for text in texts:
        connection.execute(SEARCH, [text], prepare=True)
    began = time.perf_counter()
    results = [connection.execute(SEARCH, [text], prepare=True).fetchall() for text in texts]
    seconds = time.perf_counter() - began
    hits = sum(row[0] in nearest for rows, nearest in zip(results, expected, strict=True) for row in rows)
    return {"recall": round(hits / NEIGHBOURS / len(texts), 4), "queries_per_second": round(len(texts) / seconds, 1)}


def sweep(step: str, connection: Any, queries: Any, expected: list[set[int]]) -> Iterator[dict[str, object]]:
    for breadth in BREADTHS:
        connection.execute(f"SET hnsw.ef_search = {breadth}")
        yield {"step": step, "ef_search": breadth, **search(connection, queries, expected)}


def measure(connection: Any, queries: Any, vectors: Any, rows: int) -> Iterator[dict[str, object]]:
    expected = neighbours(queries, vectors, range(rows))
    insert(connection, range(rows), vectors)
    connection.execute("VACUUM ANALYZE bench_vectors")
    yield {"step": "exact", **search(connection, queries[:EXACT_QUERIES], expected[:EXACT_QUERIES])}

    # pgvector builds much faster if its graph fits into memory.
    connection.execute("SET maintenance_work_mem = '1GB'; SET enable_seqscan = off")
    began = time.perf_counter()
    connection.execute("CREATE INDEX ON bench_vectors USING hnsw (embedding vector_cosine_ops)")
    yield {"step": "build", "seconds": round(time.perf_counter() - began, 2)}
    yield from sweep("search", connection, queries, expected)


def replace_half(connection: Any, queries: Any, vectors: Any, rows: int) -> Iterator[dict[str, object]]:
    began, half = time.perf_counter(), rows // 2
    for start in range(0, half, REPLACED_TOGETHER):
        end = min(start + REPLACED_TOGETHER, half)
        connection.execute("DELETE FROM bench_vectors WHERE id >= %s AND id < %s", [start, end])
        insert(connection, range(rows + start, rows + end), vectors)
    connection.execute("VACUUM bench_vectors")
    yield {"step": "replace", "seconds": round(time.perf_counter() - began, 2)}
    yield from sweep("search after replacing", connection, queries, neighbours(queries, vectors, range(half, rows + half)))


def measure_filters(connection: Any, queries: Any, vectors: Any, rows: int) -> Iterator[dict[str, object]]:
    insert(connection, range(rows), vectors)
    yield from filters.measure(connection, [literal(query) for query in queries[:EXACT_QUERIES]])


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench-vectors", description=__doc__)
    parser.add_argument("--cairn", metavar="URL")
    parser.add_argument("--postgres", metavar="URL", help="a server that has pgvector")
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--queries", type=int, default=500)
    parser.add_argument("--cache", type=Path, required=True, help="the folder of the embeddings")
    parser.add_argument("--synthetic", action="store_true", help="use random clusters, which need no model")
    parser.add_argument("--replace-in-postgres", action="store_true", help="also replace rows there, which is slow")
    parser.add_argument("--no-replace", action="store_true", help="replace no rows in Cairn")
    parser.add_argument("--filters", action="store_true", help="instead compare selective searches with exact ones")
    options = parser.parse_args()
    replaces_any = options.replace_in_postgres or not (options.no_replace or options.filters)
    count = options.queries + (options.rows * 3 // 2 if replaces_any else options.rows)
    loaded = synthetic(count) if options.synthetic else embeddings.load(options.cache, count)
    queries, vectors = loaded[: options.queries], loaded[options.queries :]
    for server, url in (("cairn", options.cairn), ("pgvector", options.postgres)):
        if url is None:
            continue
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
            connection.execute(f"CREATE TABLE bench_vectors (id int PRIMARY KEY, embedding vector({embeddings.DIMENSIONS}))")
            try:
                replaces = options.replace_in_postgres if server == "pgvector" else not options.no_replace
                for step in [measure_filters] if options.filters else [measure, replace_half] if replaces else [measure]:
                    for result in step(connection, queries, vectors, options.rows):
                        print(json.dumps({"server": server, **result}), flush=True)
            finally:
                connection.execute("DROP TABLE bench_vectors")


if __name__ == "__main__":
    main()
