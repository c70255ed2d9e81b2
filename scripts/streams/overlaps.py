"""Random publications that overlap on a tree of partitions with various replica identities, and writes to that tree."""

import random

PUBLICATIONS = ("p1", "p2", "p3")
ACTIONS = ("insert", "update", "delete", "truncate")
PARTITIONED = ("root", "middle")
LEAVES = ("low", "high", "rest")
KEY_MAX = 9


class Overlaps:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        # A column list excludes the full identity, and publications with different lists cannot be read together.
        self.column_list = self.random.choice(("", "", "", "(id, n)"))

    def setup(self) -> list[str]:
        return [
            "CREATE SCHEMA tree",
            "SET search_path = tree",
            "CREATE TABLE root (id int NOT NULL, n int NOT NULL, body text) PARTITION BY RANGE (id)",
            "CREATE TABLE middle PARTITION OF root FOR VALUES FROM (1) TO (7) PARTITION BY RANGE (id)",
            "CREATE TABLE low PARTITION OF middle FOR VALUES FROM (1) TO (4)",
            "CREATE TABLE high PARTITION OF middle DEFAULT",
            "CREATE TABLE rest (id int NOT NULL, body text, n int NOT NULL)",
            "ALTER TABLE root ATTACH PARTITION rest DEFAULT",
            *self.identities(),
            f"INSERT INTO root SELECT generate_series(1, {KEY_MAX}, 2), 0, 'first'",
            *map(self.publication, PUBLICATIONS),
        ]

    def teardown(self) -> list[str]:
        return [f"DROP PUBLICATION {', '.join(PUBLICATIONS)}", "DROP SCHEMA tree CASCADE"]

    def identities(self) -> list[str]:
        """A leaf's identity covers those of its ancestors. Otherwise Cairn sends more old values than PostgreSQL."""
        keyed = self.random.choice((["root"], ["middle", "rest"], LEAVES))
        statements = [f"ALTER TABLE {table} ADD PRIMARY KEY (id)" for table in keyed]
        if not self.column_list and self.random.random() < 0.15:
            return statements + [f"ALTER TABLE {table} REPLICA IDENTITY FULL" for table in PARTITIONED + LEAVES]
        for leaf in LEAVES:
            identities = ["DEFAULT", f"USING INDEX {leaf}_key"] + ([] if self.column_list else ["FULL"])
            statements.append(f"CREATE UNIQUE INDEX {leaf}_key ON {leaf} (id, n)")
            statements.append(f"ALTER TABLE {leaf} REPLICA IDENTITY {self.random.choice(identities)}")
        return statements

    def publication(self, name: str) -> str:
        via_root = self.random.random() < 0.5
        actions = ", ".join(self.random.sample(ACTIONS, self.random.randint(1, len(ACTIONS))))
        if self.column_list or self.random.random() < 0.85:
            candidates = LEAVES if self.column_list and not via_root else PARTITIONED + LEAVES
            tables = self.random.sample(candidates, self.random.randint(1, 2))
            objects = "TABLE " + ", ".join(self.entry(table, via_root) for table in tables)
        else:
            objects = self.random.choice(("ALL TABLES", "TABLES IN SCHEMA tree"))
        return f"CREATE PUBLICATION {name} FOR {objects} WITH (publish = '{actions}', publish_via_partition_root = {via_root})"

    def entry(self, table: str, via_root: bool) -> str:
        if table in PARTITIONED and not via_root:
            return table
        row_filter = self.random.choice(("", "WHERE (id % 2 = 0)", f"WHERE (id > {self.key()})"))
        return f"{table} {self.column_list} {row_filter}"

    def key(self) -> int:
        return self.random.randint(1, KEY_MAX)

    def writes(self) -> list[str]:
        """Each is a transaction of its own, because Cairn sends the net effect on a row."""
        return [f"BEGIN; {self.write(number)}; COMMIT" for number in range(1, 16)]

    def write(self, number: int) -> str:
        key, new_key = self.key(), self.key()
        is_free = f"NOT EXISTS (SELECT FROM root WHERE id = {new_key})"
        weights = {
            f"INSERT INTO root SELECT {new_key}, {number}, 'new' WHERE {is_free}": 8,
            f"UPDATE root SET body = 'body {number}' WHERE id >= {key}": 4,
            f"UPDATE root SET n = {number} WHERE id <= {key}": 4,
            f"UPDATE root SET id = {new_key} WHERE id = {key} AND {is_free}": 8,
            f"DELETE FROM root WHERE id = {key}": 6,
            f"TRUNCATE {self.random.choice(PARTITIONED + LEAVES)}": 1,
        }
        return self.random.choices(list(weights), list(weights.values()))[0]
