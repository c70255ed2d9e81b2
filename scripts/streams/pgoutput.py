"""Reduces the messages of pgoutput, version 1, to what two servers must agree on."""

import io
import zlib
from collections.abc import Iterable
from dataclasses import dataclass, field

SHOWN_BYTES_MAX = 32
FIRST_USER_OID = 16384


@dataclass
class TableChanges:
    """The changes to each key since the last truncation. The order among keys is open."""

    is_truncated: bool = False
    by_key: dict[str, list[str]] = field(default_factory=dict)


@dataclass
class Column:
    name: str
    is_key: bool

    def show(self, value: str, tag: str) -> str:
        """The servers may flag different columns as the key, but an old key must have a value in each of them."""
        is_missing = tag == "K" and self.is_key and value == "NULL"
        return f"{self.name}={'missing' if is_missing else value}"


class Message(io.BytesIO):
    def tag(self) -> str:
        return self.read(1).decode()

    def integer(self, size: int) -> int:
        return int.from_bytes(self.read(size), "big")

    def name(self) -> str:
        return b"".join(iter(lambda: self.read(1), b"\0")).decode()

    def column(self) -> Column:
        flags, name, type_oid, _typmod = self.integer(1), self.name(), self.integer(4), self.integer(4)
        return Column(f"{name}:{type_oid}" if type_oid < FIRST_USER_OID else name, is_key=bool(flags))

    def value(self) -> str:
        kind = self.tag()
        if kind != "t":
            return {"n": "NULL", "u": "unchanged"}[kind]
        text = self.read(self.integer(4))
        return text.decode() if len(text) <= SHOWN_BYTES_MAX else f"crc32={zlib.crc32(text):08x}"

    def rows(self, columns: list[Column]) -> dict[str, list[str]]:
        """The old row, if there is one, and then the new one, by their tags."""
        rows = {}
        while tag := self.tag():
            values = [self.value() for _ in range(self.integer(2))]
            rows[tag] = [column.show(value, tag) for column, value in zip(columns, values, strict=True)]
        return rows


def changes_by_table(messages: Iterable[bytes]) -> dict[str, TableChanges]:
    names: dict[int, str] = {}
    columns: dict[int, list[Column]] = {}
    tables: dict[str, TableChanges] = {}
    for message in map(Message, messages):
        match message.tag():
            case "R":
                oid = message.integer(4)
                names[oid], _identity = f"{message.name()}.{message.name()}", message.tag()
                columns[oid] = [message.column() for _ in range(message.integer(2))]
            case "T":
                count, _options = message.integer(4), message.integer(1)
                for _ in range(count):
                    tables[names[message.integer(4)]] = TableChanges(is_truncated=True)
            case "I" | "U" | "D" as action:
                oid = message.integer(4)
                table = tables.setdefault(names[oid], TableChanges())
                rows = message.rows(columns[oid])
                key = list(rows.values())[-1][0]
                table.by_key.setdefault(key, []).append(f"{action} {rows}")
    return tables
