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


class Message(io.BytesIO):
    def tag(self) -> str:
        return self.read(1).decode()

    def integer(self, size: int) -> int:
        return int.from_bytes(self.read(size), "big")

    def name(self) -> str:
        return b"".join(iter(lambda: self.read(1), b"\0")).decode()

    def column(self) -> str:
        _flags, name, type_oid, _typmod = self.integer(1), self.name(), self.integer(4), self.integer(4)
        return f"{name}:{type_oid}" if type_oid < FIRST_USER_OID else name

    def value(self) -> str:
        kind = self.tag()
        if kind != "t":
            return {"n": "NULL", "u": "unchanged"}[kind]
        text = self.read(self.integer(4))
        return text.decode() if len(text) <= SHOWN_BYTES_MAX else f"crc32={zlib.crc32(text):08x}"

    def last_row(self) -> list[str]:
        """The new row, or the key of a deleted one."""
        row: list[str] = []
        while self.tag():
            row = [self.value() for _ in range(self.integer(2))]
        return row


def changes_by_table(messages: Iterable[bytes]) -> dict[str, TableChanges]:
    names: dict[int, str] = {}
    columns: dict[int, list[str]] = {}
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
                key, *values = map("=".join, zip(columns[oid], message.last_row(), strict=True))
                table.by_key.setdefault(key, []).append(" ".join([action, *values]))
    return tables
