"""Reduces the messages of pgoutput, version 1, to what two servers must agree on."""

import io
import zlib
from collections.abc import Iterable
from dataclasses import dataclass, field

SHOWN_BYTES_MAX = 32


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
    tables: dict[str, TableChanges] = {}
    for message in map(Message, messages):
        match message.tag():
            case "R":
                oid = message.integer(4)
                _schema, name, _columns = message.read().split(b"\0", 2)
                names[oid] = name.decode()
            case "T":
                count, _options = message.integer(4), message.integer(1)
                for _ in range(count):
                    tables[names[message.integer(4)]] = TableChanges(is_truncated=True)
            case "I" | "U" | "D" as action:
                table = tables.setdefault(names[message.integer(4)], TableChanges())
                key, *values = message.last_row()
                table.by_key.setdefault(key, []).append(" ".join([action, *values]))
    return tables
