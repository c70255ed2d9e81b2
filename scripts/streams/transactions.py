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
    is_new: bool = False
    has_bigint: bool = False
    # Cairn sends the net effect on a row, so a key is written only once under each rule.
    written_keys: set[int] = field(default_factory=set)


@dataclass
class Schema:
    tables: dict[str, Table]
    publishes_all_actions: bool = True


def create_table(name: str) -> str:
    return f"CREATE TABLE {name} (id int PRIMARY KEY, n int, body text)"


class Generator:
    """Each kind of step returns its statements, or none if the schema does not allow it."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.schema = Schema({"a": Table(rule=""), "b": Table()})
        self.at_savepoint: Schema | None = None

    def setup(self) -> list[str]:
        statements = ["DROP TABLE IF EXISTS a, b, c", f"ALTER PUBLICATION p SET (publish = '{ALL_ACTIONS}')"]
        for name in self.schema.tables:
            statements += [create_table(name), f"INSERT INTO {name} SELECT generate_series(1, 3), 0, {self.body()}"]
        return [*statements, "ALTER PUBLICATION p ADD TABLE a"]

    def transaction(self) -> list[str]:
        weights = {
            self.write: 55,
            self.change_rule: 20,
            self.change_actions: 5,
            self.change_type: 6,
            self.truncate: 4,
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
        others = (f"UPDATE {name} SET n = {number} WHERE id = {key}", f"DELETE FROM {name} WHERE id = {key}")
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
        actions = ALL_ACTIONS if self.schema.publishes_all_actions else "insert, truncate"
        return [f"ALTER PUBLICATION p SET (publish = '{actions}')"]

    def change_type(self) -> list[str]:
        name, table = self.table()
        if table.rule == COLUMN_LIST:
            return []
        table.has_bigint ^= True
        return [f"ALTER TABLE {name} ALTER n TYPE {'bigint' if table.has_bigint else 'int'}"]

    def truncate(self) -> list[str]:
        name, table = self.table()
        return [] if table.is_new else [f"TRUNCATE {name}"]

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
