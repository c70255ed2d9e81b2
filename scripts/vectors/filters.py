"""Measures searches whose conditions leave few rows, each with the vector index and with `enable_indexscan = off`."""

import statistics
import time
from collections.abc import Iterator
from typing import Any

import embeddings

SCHEMA = f"""
    CREATE TABLE passage (id int PRIMARY KEY, document int, meta jsonb, embedding vector({embeddings.DIMENSIONS}));
    INSERT INTO passage SELECT id, id % 1000, jsonb_build_object('source', id % 1000), embedding FROM bench_vectors;
    CREATE TABLE document AS SELECT n AS id, n AS owner FROM generate_series(0, 999) n;
    ALTER TABLE document ADD PRIMARY KEY (id);
    CREATE INDEX ON passage USING hnsw (embedding vector_cosine_ops);
    CREATE FUNCTION matches(q vector, threshold float, filter jsonb) RETURNS SETOF int LANGUAGE plpgsql AS $$BEGIN
        RETURN QUERY SELECT id FROM passage WHERE meta @> filter AND 1 - (embedding <=> q) > threshold
            ORDER BY embedding <=> q LIMIT 10;
    END$$;
    CREATE ROLE bench_reader;
    GRANT USAGE ON SCHEMA bench_filters TO bench_reader;
    GRANT SELECT ON passage, document TO bench_reader;
    ALTER TABLE passage ENABLE ROW LEVEL SECURITY;
    CREATE POLICY own ON passage USING (EXISTS (SELECT FROM document d WHERE d.id = document AND d.owner + d.id < 1))"""

SEARCH = "SELECT p.id FROM passage p {} ORDER BY embedding <=> %(q)s::vector LIMIT 10"

# The planner cannot estimate the conditions with sums.
SEARCHES = {
    "distance": SEARCH.format("WHERE embedding <=> %(q)s::vector < 0.2"),
    "similarity in a routine": "SELECT * FROM matches(%(q)s::vector, 0.8, '{}')",
    "filter in a routine": """SELECT * FROM matches(%(q)s::vector, 0, '{"source": 7}')""",
    "column, 0.1%": SEARCH.format("WHERE document = 7"),
    "column, 1%": SEARCH.format("WHERE document < 10"),
    "misestimated filter": SEARCH.format("WHERE (meta->>'source')::int + document < 1"),
    "join": SEARCH.format("JOIN document d ON d.id = document WHERE d.owner = 7"),
    "join, 1%": SEARCH.format("JOIN document d ON d.id = document WHERE d.owner < 10"),
    "misestimated join": SEARCH.format("JOIN document d ON d.id = document WHERE d.owner + d.id < 1"),
    "policy": SEARCH.format(""),
}


def milliseconds(connection: Any, query: str, targets: list[str]) -> float:
    """The median with warm caches."""
    times = []
    for target in targets * 2:
        began = time.perf_counter()
        connection.execute(query, {"q": target}, prepare=True).fetchall()
        times.append(time.perf_counter() - began)
    return round(1000 * statistics.median(times[len(targets) :]), 3)


def measure(connection: Any, targets: list[str]) -> Iterator[dict[str, object]]:
    """Copies bench_vectors into the schema bench_filters. That and the role bench_reader are created and dropped."""
    connection.execute("CREATE SCHEMA bench_filters; SET search_path = bench_filters, public")
    try:
        connection.execute(SCHEMA)
        connection.execute("VACUUM ANALYZE passage, document")
        for name, query in SEARCHES.items():
            connection.execute(f"SET ROLE {'bench_reader' if name == 'policy' else 'NONE'}; SET enable_indexscan = off")
            exact = milliseconds(connection, query, targets)
            connection.execute("RESET enable_indexscan")
            indexed = milliseconds(connection, query, targets)
            yield {"step": name, "exact_ms": exact, "indexed_ms": indexed, "ratio": round(indexed / exact, 2)}
    finally:
        connection.execute("RESET ROLE; DROP SCHEMA bench_filters CASCADE; DROP ROLE IF EXISTS bench_reader")
