"""Generates skewed data for the columns of the IMDb schema that the Join Order Benchmark reads.

The texts are made from the literals of the queries, so that their conditions select rows. Low ids are popular in all
tables that refer to them, which correlates the joins.
"""

import random
import re
from collections.abc import Iterable, Iterator

Value = int | str | None
Vocabulary = dict[tuple[str, str], list[str]]

# The tables of names, with their number of rows and their column.
DIMENSIONS = {
    "comp_cast_type": (4, "kind"),
    "company_type": (4, "kind"),
    "info_type": (30, "info"),
    "kind_type": (7, "kind"),
    "link_type": (18, "link"),
    "role_type": (12, "role"),
}

# The other tables, with their rows for each movie and their columns besides `id`.
FACTS = {
    "aka_name": (0.5, "person_id name"),
    "aka_title": (0.2, "movie_id title"),
    "cast_info": (10.0, "person_id movie_id person_role_id role_id note"),
    "char_name": (1.0, "name"),
    "company_name": (0.1, "name country_code"),
    "complete_cast": (0.2, "movie_id subject_id status_id"),
    "keyword": (0.05, "keyword"),
    "movie_companies": (1.5, "movie_id company_id company_type_id note"),
    "movie_info": (6.0, "movie_id info_type_id info note"),
    "movie_info_idx": (1.0, "movie_id info_type_id info"),
    "movie_keyword": (2.0, "movie_id keyword_id"),
    "movie_link": (0.1, "movie_id linked_movie_id link_type_id"),
    "name": (1.5, "name gender name_pcode_cf"),
    "person_info": (1.0, "person_id info_type_id info note"),
    "title": (1.0, "title kind_id production_year episode_nr"),
}

TABLES = [*DIMENSIONS, *FACTS]

# The foreign keys that are not named after their tables.
REFERENCES = {
    "company_id": "company_name",
    "kind_id": "kind_type",
    "linked_movie_id": "title",
    "movie_id": "title",
    "person_id": "name",
    "person_role_id": "char_name",
    "role_id": "role_type",
    "status_id": "comp_cast_type",
    "subject_id": "comp_cast_type",
}

NULL_FRACTIONS = {"episode_nr": 0.6, "gender": 0.3, "note": 0.5, "person_role_id": 0.5, "production_year": 0.03}

# The fraction of a column's texts that come from the queries, if it is not 0.15.
LITERAL_FRACTIONS = {"country_code": 0.8, "gender": 1.0, "info": 0.6, "note": 0.7}

CONDITION = re.compile(r"(\w+)\.(\w+)\s*(?:!?=|(?:NOT\s+)?LIKE|IN\s*\()((?:[\s,]*'[^']*')+)", re.IGNORECASE)


def vocabulary_of(queries: Iterable[str]) -> Vocabulary:
    """The literals and patterns for each table and column. One that is used often is listed often."""
    vocabulary: Vocabulary = {}
    for query in queries:
        tables = {alias: table for table, alias in re.findall(r"(\w+)\s+AS\s+(\w+)", query, re.IGNORECASE)}
        for alias, column, literals in CONDITION.findall(query):
            vocabulary.setdefault((tables.get(alias, alias), column), []).extend(re.findall("'([^']*)'", literals))
    return vocabulary


def columns_of(table: str) -> list[str]:
    return (DIMENSIONS[table][1] if table in DIMENSIONS else FACTS[table][1]).split()


def table_definition(table: str) -> str:
    columns = (f"{name} {'int' if name.endswith(('_id', '_year', '_nr')) else 'text'}" for name in columns_of(table))
    return f"CREATE TABLE {table} (id int PRIMARY KEY, {', '.join(columns)})"


def index_definitions(table: str) -> list[str]:
    return [f"CREATE INDEX ON {table} ({column})" for column in columns_of(table) if column.endswith("_id")]


class Generator:
    """Makes the same rows in every run."""

    def __init__(self, movies: int, vocabulary: Vocabulary) -> None:
        self.vocabulary = vocabulary
        self.random = random.Random(1)
        self.sizes = {table: rows for table, (rows, _) in DIMENSIONS.items()}
        self.sizes |= {table: max(int(movies * share), 100) for table, (share, _) in FACTS.items()}

    def rows(self, table: str) -> Iterator[list[Value]]:
        columns = columns_of(table)
        is_unique = table in DIMENSIONS or table == "keyword"
        literals = self.vocabulary.get((table, columns[0]), []) if is_unique else []
        names = sorted({text for text in literals if "%" not in text}, key=lambda text: (-literals.count(text), text))
        for number in range(1, self.sizes[table] + 1):
            if is_unique:
                yield [number, names[number - 1] if number <= len(names) else self.word()]
            else:
                yield [number, *(self.value(table, column) for column in columns)]

    def value(self, table: str, column: str) -> Value:
        if self.random.random() < NULL_FRACTIONS.get(column, 0):
            return None
        if column.endswith("_id"):
            target = REFERENCES.get(column, column.removesuffix("_id"))
            return self.skewed(self.sizes[target], 1.5 if target in ("title", "name") else 2.5)
        if column == "production_year":
            return 2018 - self.skewed(110, 3)
        if column == "episode_nr":
            return self.skewed(300, 3)
        if table == "movie_info_idx":
            return f"{self.random.triangular(1, 9.9, 7):.1f}"
        literals = self.vocabulary.get((table, column))
        if not literals or self.random.random() >= LITERAL_FRACTIONS.get(column, 0.15):
            return f"{self.word()} {self.word()}"
        # The queries look for several parts in one note of a company.
        pattern = " ".join(self.random.choices(literals, k=3 if table == "movie_companies" else 1))
        return re.sub("%", lambda _: str(self.random.randrange(100)), pattern)

    def skewed(self, count: int, exponent: float) -> int:
        return 1 + int(count * self.random.random() ** exponent)

    def word(self) -> str:
        return "".join(self.random.choices("aaabcdeeefghiiklmnnooprrssttuwyz", k=7)).capitalize()
