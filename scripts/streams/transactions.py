"""Random transactions that write published tables while they change those tables and the publication."""

import copy
import random
from dataclasses import dataclass, field

COLUMN_LIST = "(id, n)"
# What may follow a table's name in the publication. None leaves the table out.
RULES = (None, "", COLUMN_LIST, "WHERE (id > 2)")
ALL_ACTIONS = "insert, update, delete, truncate"


@dataclass
class Table:
    rule: str | None = None
    # Cairn may send nothing for a table or a partition that is created and dropped again.
    is_new: bool = False
    is_partitioned: bool = False
    # After a rewrite, Cairn sends only the rows that differ.
    is_rewritten: bool = False
    extra_column: str | None = "extra"
    has_bigint: bool = False
    # Cairn sends the net effect on a row, so a key is written only once under each rule and definition.
    written_keys: set[int] = field(default_factory=set)


@dataclass
class Schema:
    tables: dict[str, Table]
    publishes_all_actions: bool = True
    name: str = "one"
    label: str = "calm"


def create_table(name: str) -> str:
    return f"CREATE TABLE {name} (id int PRIMARY KEY, n int, body text, m mood DEFAULT enum_first(NULL::mood), extra int DEFAULT 7)"


def create_partitions(root: str) -> list[str]:
    return [f"CREATE TABLE low PARTITION OF {root} FOR VALUES IN (1, 2)", f"CREATE TABLE high PARTITION OF {root} DEFAULT"]


class Generator:
    """Each kind of step returns its statements, or none if the schema does not allow it."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.schema = Schema({"a": Table(rule=""), "b": Table(), "r": Table(rule="", is_partitioned=True)})
        self.at_savepoint: Schema | None = None

    def setup(self) -> list[str]:
        statements = [
            "DROP SCHEMA IF EXISTS one, two CASCADE",
            "CREATE SCHEMA one",
            "SET search_path = one, two",
            "CREATE TYPE mood AS ENUM ('calm')",
            f"ALTER PUBLICATION p SET (publish = '{ALL_ACTIONS}')",
        ]
        for name, table in self.schema.tables.items():
            if table.is_partitioned:
                statements += [f"{create_table(name)} PARTITION BY LIST (id)", *create_partitions(name)]
            else:
                statements.append(create_table(name))
            statements.append(f"INSERT INTO {name} SELECT generate_series(1, 3), 0, {self.body()}")
        return [*statements, "ALTER PUBLICATION p ADD TABLE a, r"]

    def transaction(self) -> list[str]:
        weights = {
            self.write: 75,
            self.change_rule: 20,
            self.change_actions: 5,
            self.change_type: 6,
            self.change_column: 8,
            self.rename: 5,
            self.rename_schema: 2,
            self.rename_label: 2,
            self.replace_partitions: 8,
            self.truncate: 8,
            self.create: 3,
            self.drop: 3,
            self.savepoint: 8,
        }
        statements = ["BEGIN"]
        for step in self.random.choices(list(weights), list(weights.values()), k=self.random.randint(4, 25)):
            statements += step()
        return [*statements, "COMMIT"]

    def table(self) -> tuple[str, Table]:
        return self.random.choice(list(self.schema.tables.items()))

    def body(self) -> str:
        """Cairn stores the long form outside its row. PostgreSQL compresses it in place, and so always sends it."""
        return f"repeat(md5('{self.random.randrange(1000)}'), {self.random.choice((1, 2000))})"

    def write(self) -> list[str]:
        name, table = self.table()
        key, number = self.random.randint(1, 4), self.random.randrange(1, 10**9)
        if key in table.written_keys:
            return []
        table.written_keys.add(key)
        upsert = (
            f"INSERT INTO {name} VALUES ({key}, {number}, {self.body()}) "
            "ON CONFLICT (id) DO UPDATE SET n = excluded.n, body = excluded.body"
        )
        others = [f"UPDATE {name} SET n = {number} WHERE id = {key}", f"DELETE FROM {name} WHERE id = {key}"]
        if not table.is_rewritten:
            others.append(f"UPDATE {name} SET n = n WHERE id = {key}")
        return [self.random.choice((upsert, upsert, *others))]

    def change_rule(self) -> list[str]:
        name, table = self.table()
        statements = [] if table.rule is None else [f"ALTER PUBLICATION p DROP TABLE {name}"]
        table.rule = self.random.choice([rule for rule in RULES if rule != table.rule])
        table.written_keys.clear()
        if table.rule is not None:
            statements.append(f"ALTER PUBLICATION p ADD TABLE {name} {table.rule}")
        return statements

    def change_actions(self) -> list[str]:
        self.schema.publishes_all_actions ^= True
        for table in self.schema.tables.values():
            if table.rule is not None:
                table.written_keys.clear()
        return self.set_actions()

    def set_actions(self) -> list[str]:
        """It also makes PostgreSQL describe its tables again, which the renaming of a schema or a root does not."""
        actions = ALL_ACTIONS if self.schema.publishes_all_actions else "insert, truncate"
        return [f"ALTER PUBLICATION p SET (publish = '{actions}')"]

    def change_type(self) -> list[str]:
        name, table = self.table()
        if table.rule == COLUMN_LIST:
            return []
        table.has_bigint ^= True
        table.is_rewritten = True
        table.written_keys.clear()
        return [f"ALTER TABLE {name} ALTER n TYPE {'bigint' if table.has_bigint else 'int'}"]

    def fresh_name(self) -> str:
        return f"x{self.random.randrange(10**9)}"

    def change_column(self) -> list[str]:
        name, table = self.table()
        table.written_keys.clear()
        old, table.extra_column = table.extra_column, self.fresh_name()
        if old is None:
            return [f"ALTER TABLE {name} ADD {table.extra_column} int"]
        if self.random.random() < 0.5:
            return [f"ALTER TABLE {name} RENAME {old} TO {table.extra_column}"]
        table.extra_column = None
        return [f"ALTER TABLE {name} DROP {old}"]

    def rename(self) -> list[str]:
        (old, table), new = self.table(), self.fresh_name()
        table.written_keys.clear()
        self.schema.tables[new] = self.schema.tables.pop(old)
        return [f"ALTER TABLE {old} RENAME TO {new}", *self.set_actions()]

    def rename_schema(self) -> list[str]:
        old, self.schema.name = self.schema.name, "two" if self.schema.name == "one" else "one"
        return [f"ALTER SCHEMA {old} RENAME TO {self.schema.name}", *self.set_actions()]

    def rename_label(self) -> list[str]:
        old, self.schema.label = self.schema.label, self.fresh_name()
        return [f"ALTER TYPE mood RENAME VALUE '{old}' TO '{self.schema.label}'"]

    def replace_partitions(self) -> list[str]:
        name, table = self.table()
        if not table.is_partitioned or table.is_new:
            return []
        table.is_new = True
        without_partitions = self.random.choice(([], [f"TRUNCATE {name}"]))
        return ["DROP TABLE low, high", *without_partitions, *create_partitions(name)]

    def truncate(self) -> list[str]:
        return [f"TRUNCATE {self.table()[0]}"]

    def create(self) -> list[str]:
        if "c" in self.schema.tables:
            return []
        self.schema.tables["c"] = Table(is_new=True)
        return [create_table("c")]

    def drop(self) -> list[str]:
        name, table = self.table()
        if table.is_new or len(self.schema.tables) == 1:
            return []
        del self.schema.tables[name]
        return [f"DROP TABLE {name}"]

    def savepoint(self) -> list[str]:
        if self.at_savepoint is None:
            self.at_savepoint = copy.deepcopy(self.schema)
            return ["SAVEPOINT s"]
        self.schema = copy.deepcopy(self.at_savepoint)
        return ["ROLLBACK TO s"]
