"""Runs random transactions on Cairn and PostgreSQL, and compares what their replication slots send. Both databases must be empty."""

import argparse
import sys

import psycopg
from overlaps import PUBLICATIONS, Overlaps
from pgoutput import TableChanges, changes_by_table
from transactions import Generator

CREATE_SLOT = "SELECT pg_create_logical_replication_slot('fuzz', 'pgoutput')"
READ_SLOT = """
    SELECT data FROM pg_logical_slot_get_binary_changes('fuzz', NULL, NULL, 'proto_version', '1', 'publication_names', %s)
"""

# A script, and the publications with which the slot is read after it. Without any, the script's changes stay in the slot.
Step = tuple[list[str], tuple[str, ...]]


class Publisher:
    def __init__(self, url: str) -> None:
        self.connection = psycopg.connect(url, autocommit=True, prepare_threshold=None)
        self.connection.execute("CREATE PUBLICATION p WITH (publish_via_partition_root)")
        self.connection.execute(CREATE_SLOT)

    def changes_of(self, script: str, publications: tuple[str, ...]) -> dict[str, TableChanges]:
        self.connection.execute(script)
        if not publications:
            return {}
        return changes_by_table(data for (data,) in self.connection.execute(READ_SLOT, [",".join(publications)]))


def expected_changes(postgres: Publisher, script: str, publications: tuple[str, ...]) -> dict[str, TableChanges] | None:
    """Returns None if PostgreSQL fails to decode its own changes, because it finds two tables for one file."""
    try:
        return postgres.changes_of(script, publications)
    except psycopg.errors.InternalError_ as error:
        if not str(error).startswith("unexpected duplicate for tablespace"):
            raise
        print(f"-- One step is not compared, because PostgreSQL cannot decode it: {error}")
        postgres.connection.execute("SELECT pg_drop_replication_slot('fuzz')")
        postgres.connection.execute(CREATE_SLOT)
        return None


def steps_of(seed: int) -> list[Step]:
    """Even seeds change the schema under one publication, and odd seeds read several publications together."""
    if seed % 2 == 0:
        generator = Generator(seed)
        return [(generator.setup(), ("p",)), (generator.transaction(), ("p",))]
    overlaps = Overlaps(seed)
    # PostgreSQL cannot decode a write that is older than a publication, so the setup is read with one that exists.
    return [(overlaps.setup(), ("p",)), (overlaps.writes(), PUBLICATIONS), (overlaps.teardown(), ())]


def agree(cairn: Publisher, postgres: Publisher, seed: int) -> bool:
    """Runs one round, and prints it unless it passes."""
    steps = [(";\n".join(statements) + ";", publications) for statements, publications in steps_of(seed)]
    scripts = [script for script, _ in steps]
    try:
        expected = [expected_changes(postgres, *step) for step in steps]
        actual = [cairn.changes_of(*step) for step in steps]
    except psycopg.Error:
        print(f"-- SEED={seed}", *scripts, sep="\n")
        raise
    agrees = all(wanted is None or sent == wanted for sent, wanted in zip(actual, expected, strict=True))
    if not agrees:
        print(f"-- SEED={seed}", *scripts, f"-- PostgreSQL: {expected}", f"-- Cairn:      {actual}", sep="\n")
    return agrees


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
