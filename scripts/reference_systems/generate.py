"""Writes the tables of crates/values/gis/data from the database of the PROJ that PostGIS uses. It takes about two minutes.

    . scripts/install.sh && need_postgis && python3 scripts/reference_systems/generate.py
"""

import functools
import itertools
import os
import re
import sqlite3
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from libproj import Area, Operation, Proj
from pipelines import drift_of, number, projection_of, shift_of

PREFIX = Path(os.environ["CAIRN_POSTGIS_BIN"]).parent
TABLES = Path(__file__).parents[2] / "crates/values/gis/data"
WGS_84, WGS_84_DATUM = "EPSG:4326", 6326

# Esri's Web Mercator, its Mollweide and Robinson maps of the world, and its equal-area and conformal maps of North America.
ESRI_SYSTEMS = [54009, 54030, 102001, 102002, 102003, 102004, 102008, 102009, 102100]

# In metres for each year. PostGIS transforms a point as of the year 0, and a line as of the epoch of the parameters.
DRIFT_MAX = 0.004

proj = Proj(PREFIX)
database = sqlite3.connect(f"file:{PREFIX}/share/proj/proj.db?mode=ro", uri=True)


@dataclass(frozen=True)
class System:
    name: str
    datum: int
    kind: str
    # The metres in a unit of a compound system's heights. It is negative for depths.
    height_unit: float | None = None
    is_in_grads: bool = False


def row(table: str, columns: str, name: str) -> tuple[str, ...] | None:
    found = database.execute(f"SELECT {columns} FROM {table} WHERE auth_name = ? AND code = ?", name.split(":")).fetchone()
    return tuple(map(str, found)) if found else None


def first_axis(table: str, name: str) -> tuple[str, str, float]:
    """The direction of the axis, and the name and the size of its unit."""
    query = f"""SELECT orientation, unit.name, conv_factor FROM {table} crs
        JOIN axis USING (coordinate_system_auth_name, coordinate_system_code)
        JOIN unit_of_measure unit ON (unit.auth_name, unit.code) = (uom_auth_name, uom_code)
        WHERE crs.auth_name = ? AND crs.code = ? AND coordinate_system_order = 1"""
    direction, unit, size = database.execute(query, name.split(":")).fetchone()
    return direction, unit, size


def system_of(name: str) -> System:
    if compound := row("compound_crs", "horiz_crs_auth_name || ':' || horiz_crs_code, vertical_crs_auth_name || ':' || vertical_crs_code", name):
        flat, (direction, _, size) = system_of(compound[0]), first_axis("vertical_crs", compound[1])
        return System(name, flat.datum, flat.kind, -size if direction == "down" else size, flat.is_in_grads)
    if base := row("projected_crs", "geodetic_crs_auth_name || ':' || geodetic_crs_code", name):
        return System(name, system_of(base[0]).datum, "projected")
    geodetic = row("geodetic_crs", "datum_code, type", name)
    assert geodetic, name
    return System(name, int(geodetic[0]), geodetic[1], None, first_axis("geodetic_crs", name)[1] == "grad")


@functools.cache
def meridian_of(value: str) -> float:
    return proj.prime_meridian(f"+proj=longlat +ellps=WGS84 +pm={value} +type=crs")


def box(area: Area) -> str:
    return ",".join(map(number, [area.west, area.south, area.east, area.north]))


class Shifts:
    """Numbers the distinct shifts."""

    def __init__(self) -> None:
        self.numbers: dict[tuple[str, ...], int] = {}

    def list_of(self, operations: list[Operation], source: str, target: str) -> str:
        ellipsoid, meridians = proj.ellipsoid(source), (proj.prime_meridian(source), proj.prime_meridian(target))
        numbers = []
        for it in operations:
            flags = {
                "b": it.is_ballpark,
                "h": "+proj=push" in it.pipeline,
                "o": "- offshore" in it.area.name,
                "t": drift_of(it.pipeline) > DRIFT_MAX,
                "u": it.area.name in ("", "unknown"),
            }
            letters = "".join(letter for letter, is_set in flags.items() if is_set)
            shift = (number(it.accuracy), box(it.area), letters, shift_of(it.pipeline, ellipsoid, meridians, meridian_of))
            numbers.append(self.numbers.setdefault(shift, len(self.numbers)))
        return ",".join(map(str, numbers))


def definition_of(system: System, to_wgs_84: list[Operation]) -> str:
    if system.kind == "projected":
        text = projection_of(to_wgs_84[0].pipeline)
    else:
        meridian = proj.prime_meridian(system.name)
        text = f"+proj={'geocent' if system.kind == 'geocentric' else 'longlat'} {proj.ellipsoid(system.name)}"
        text += f" +pm={number(meridian)}" if meridian else ""
    return text + (f" +vto_meter={number(system.height_unit)}" if system.height_unit else "")


def links(*, with_grids: bool) -> dict[int, set[int]]:
    """For each datum, those to which EPSG publishes a transformation."""
    query = """SELECT source.datum_code, target.datum_code FROM coordinate_operation_view operation
        JOIN geodetic_crs source ON (source.auth_name, source.code) = (source_crs_auth_name, source_crs_code)
        JOIN geodetic_crs target ON (target.auth_name, target.code) = (target_crs_auth_name, target_crs_code)
        WHERE operation.auth_name IN ('EPSG', 'PROJ') AND source.auth_name = 'EPSG' AND target.auth_name = 'EPSG'
          AND (? OR table_name <> 'grid_transformation') AND NOT operation.deprecated"""
    linked = defaultdict(set)
    for source, target in database.execute(query, [with_grids]):
        linked[int(source)].add(int(target))
        linked[int(target)].add(int(source))
    return linked


def datum_pairs(systems: list[System], linked: dict[int, set[int]]) -> Iterable[tuple[System, System]]:
    """The geographic systems between which PROJ may find another way than that through WGS 84. A way that needs a grid counts,
    because PROJ may then look for no other."""
    flat = [it for it in systems if it.kind == "geographic 2D" and it.height_unit is None and it.datum != WGS_84_DATUM]
    # PostGIS has only geocentric or three-dimensional systems of some datums.
    lacking = {it.datum for it in systems if it.name.startswith("EPSG")} - {it.datum for it in flat} - {WGS_84_DATUM}
    query = "SELECT code, datum_code FROM geodetic_crs WHERE auth_name = 'EPSG' AND type = 'geographic 2D'"
    flat += [system_of(f"EPSG:{code}") for code, datum in database.execute(query).fetchall() if int(datum) in lacking]
    flat.sort(key=lambda it: (row("geodetic_crs", "deprecated", it.name) == ("0",), -int(it.name.split(":")[1])))
    preferred = sorted({it.datum: it for it in flat}.values(), key=lambda it: it.datum)
    areas = {it: proj.area(proj.system(it.name)) for it in preferred}
    for a, b in itertools.combinations(preferred, 2):
        is_linked = b.datum in linked[a.datum] or (linked[a.datum] & linked[b.datum]) - {WGS_84_DATUM}
        if is_linked and areas[a].overlaps(areas[b]):
            yield a, b


def write(name: str, rows: Iterable[Iterable[object]]) -> None:
    (TABLES / name).write_text("".join("\t".join(map(str, fields)).rstrip("\t") + "\n" for fields in rows))


def main() -> None:
    script = next(PREFIX.glob("share/contrib/postgis-*/spatial_ref_sys.sql")).read_text()
    srids = sorted(map(int, re.findall(r"\((\d+), ?'EPSG'", script)))
    systems = [system_of(f"EPSG:{srid}") for srid in srids] + [system_of(f"ESRI:{srid}") for srid in ESRI_SYSTEMS]
    shifts, linked, rows = Shifts(), links(with_grids=False), []
    for system in systems:
        if not (operations := proj.operations(system.name, WGS_84)):
            print(f"PROJ cannot transform {system.name}")
            continue
        flags = {"3": system.kind == "geographic 3D", "g": system.is_in_grads, "i": WGS_84_DATUM not in {system.datum, *linked[system.datum]}}
        letters = "".join(letter for letter, is_set in flags.items() if is_set)
        listed = "" if system.datum == WGS_84_DATUM else shifts.list_of(operations, system.name, WGS_84)
        area = box(proj.area(proj.system(system.name)))
        rows.append([system.name.split(":")[1], system.datum, area, letters, definition_of(system, operations), listed])
    write("systems.tsv", rows)
    pairs = [(a, b, proj.operations(a.name, b.name)) for a, b in datum_pairs(systems, links(with_grids=True))]
    write("datum_pairs.tsv", ([a.datum, b.datum, shifts.list_of(found, a.name, b.name)] for a, b, found in pairs if found))
    write("shifts.tsv", ([index, *shift] for shift, index in shifts.numbers.items()))
    names = {srid: f"ESRI:{srid}" for srid in ESRI_SYSTEMS}
    write("esri.tsv", ([srid, proj.wkt(name), proj.text(proj.system(name)).removesuffix(" +type=crs")] for srid, name in names.items()))


if __name__ == "__main__":
    main()
