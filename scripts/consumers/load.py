"""Loads the changes of the publication `bank` into DuckDB with dlt, again and again.

    python load.py URL SLOT FILE

After each load, FILE has a line for each row in DuckDB: the table and the values.

dlt's source `pg_replication` is not published as a package. The resource here uses a slot in the same way: it advances to
the last loaded commit, peeks for the end, and streams up to there. dlt then keeps each key's change with the highest LSN.
"""

import io
import os
import select
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import dlt
import psycopg2
from psycopg2.extras import LogicalReplicationConnection

COLUMNS = {"accounts": ["id", "place", "balance"], "transfers": ["id", "amount"]}
OPTIONS = {"proto_version": "1", "publication_names": "bank"}


def messages(url: str, slot: str, start: int) -> Iterator[tuple[int, bytes]]:
    """The LSNs and payloads that the slot has after `start`."""
    with closing(psycopg2.connect(url)) as connection:
        cursor = connection.cursor()
        if start:
            cursor.execute("SELECT pg_replication_slot_advance(%s, '0/0'::pg_lsn + %s)", (slot, start))
        peek = "SELECT max(lsn) - '0/0' FROM pg_logical_slot_peek_binary_changes(%s, NULL, NULL, %s, %s, %s, %s)"
        cursor.execute(peek, (slot, *(word for option in OPTIONS.items() for word in option)))
        [(end,)] = cursor.fetchall()
    if end is None:
        return
    with closing(psycopg2.connect(url, connection_factory=LogicalReplicationConnection)) as replication:
        stream = replication.cursor()
        stream.start_replication(slot_name=slot, start_lsn=start, options=OPTIONS)
        while start < end:
            if message := stream.read_message():
                start = message.data_start
                yield start, message.payload
            else:
                select.select([stream], [], [], 1)


def last_tuple(tuples: bytes) -> list[int | None]:
    """The new row of an insert or an update, or the key of a delete."""
    data = io.BytesIO(tuples)
    values: list[int | None] = []
    while data.read(1):
        columns = range(int.from_bytes(data.read(2)))
        values = [int(data.read(int.from_bytes(data.read(4)))) if data.read(1) == b"t" else None for _ in columns]
    return values


def changes(url: str, slot: str) -> Iterator[object]:
    state = dlt.current.resource_state()
    tables: dict[bytes, str] = {}
    for lsn, payload in messages(url, slot, state.get("last_commit", 0)):
        kind, relation, body = payload[:1], payload[1:5], payload[5:]
        if kind == b"C":
            state["last_commit"] = lsn
        elif kind == b"R":
            tables[relation] = body.split(b"\0")[1].decode()
        elif kind in (b"I", b"U", b"D"):
            row = dict(zip(COLUMNS[tables[relation]], last_tuple(body), strict=True))
            yield dlt.mark.with_table_name({**row, "lsn": lsn, "deleted": kind == b"D"}, tables[relation])


def main(url: str, slot: str, file: Path) -> None:
    os.environ["RUNTIME__DLTHUB_TELEMETRY"] = "false"
    destination = dlt.destinations.duckdb(str(file.with_suffix(".duckdb")))
    pipeline = dlt.pipeline("bank", pipelines_dir=str(file.with_suffix(".state")), destination=destination)
    resource = dlt.resource(
        changes,
        primary_key="id",
        write_disposition="merge",
        columns={"lsn": {"dedup_sort": "desc"}, "deleted": {"hard_delete": True}},
    )
    while True:
        pipeline.run(resource(url, slot))
        with pipeline.sql_client() as client, file.with_suffix(".new").open("w") as copy:
            for table in COLUMNS.keys() & pipeline.default_schema.tables.keys():
                for row in client.execute_sql(f"SELECT {', '.join(COLUMNS[table])} FROM {table}") or []:
                    print(table, *row, file=copy)
        file.with_suffix(".new").replace(file)
        time.sleep(1)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]))
