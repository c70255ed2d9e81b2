"""Runs random transactions on Cairn and PostgreSQL, and compares what their replication slots send. Both databases must be empty."""

import argparse
import sys

import psycopg
from pgoutput import TableChanges, changes_by_table
from transactions import Generator

READ_SLOT = """
    SELECT data FROM pg_logical_slot_get_binary_changes('fuzz', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')
"""


class Publisher:
    def __init__(self, url: str) -> None:
        self.connection = psycopg.connect(url, autocommit=True, prepare_threshold=None)
        self.connection.execute("CREATE PUBLICATION p WITH (publish_via_partition_root)")
        self.connection.execute("SELECT pg_create_logical_replication_slot('fuzz', 'pgoutput')")

    def changes_of(self, script: str) -> dict[str, TableChanges]:
        self.connection.execute(script)
        return changes_by_table(data for (data,) in self.connection.execute(READ_SLOT))


def agree(cairn: Publisher, postgres: Publisher, seed: int) -> bool:
    """Runs one round, and prints it unless it passes."""
    generator = Generator(seed)
    scripts = [";\n".join(statements) + ";" for statements in (generator.setup(), generator.transaction())]
    try:
        expected = [postgres.changes_of(script) for script in scripts]
        actual = [cairn.changes_of(script) for script in scripts]
    except psycopg.Error:
        print(f"-- SEED={seed}", *scripts, sep="\n")
        raise
    if actual != expected:
        print(f"-- SEED={seed}", *scripts, f"-- PostgreSQL: {expected}", f"-- Cairn:      {actual}", sep="\n")
    return actual == expected


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cairn", required=True, metavar="URL")
    parser.add_argument("--postgres", required=True, metavar="URL")
    parser.add_argument("--seed", type=int, required=True, help="of the first round")
    parser.add_argument("--rounds", type=int, required=True)
    arguments = parser.parse_args()
    cairn, postgres = Publisher(arguments.cairn), Publisher(arguments.postgres)
    seeds = range(arguments.seed, arguments.seed + arguments.rounds)
    differences = sum(not agree(cairn, postgres, seed) for seed in seeds)
    print(f"{differences} of {len(seeds)} rounds differ, from SEED={arguments.seed}")
    return int(differences > 0)


if __name__ == "__main__":
    sys.exit(main())
