"""Compares ST_Transform with PostGIS, between WGS 84 and each system at nine points, and between random pairs of systems.

    python3 scripts/reference_systems/against_postgis.py POSTGIS_URL CAIRN_URL [EVERY]

Both databases need the extension. PostGIS takes about seven minutes for all systems; EVERY selects each nth. A PostGIS of conda-forge
must have been started with PROJ_DATA set.
"""

import math
import random
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

TOLERANCE_METRES, REFUSED_MAX, PAIRS = 10, 50, 1200
TABLE = (Path(__file__).parents[2] / "crates/values/gis/data/systems.tsv").read_text()
SYSTEMS = {int(fields[0]): fields for fields in (line.split("\t") for line in TABLE.splitlines())}

# The source, the target, and the coordinates with spaces between them.
Request = tuple[int, int, str]


def transform(url: str, requests: list[Request]) -> list[str]:
    """For each request the coordinates, or `E` and the error."""
    rows = "".join(f"{index}\t{source}\t{target}\t{point}\n" for index, (source, target, point) in enumerate(requests))
    script = f"""
        CREATE FUNCTION pg_temp.moved(point geometry, target int) RETURNS text LANGUAGE plpgsql AS $$ BEGIN
            point := ST_Transform(point, target);
            RETURN concat_ws(' ', ST_X(point), ST_Y(point), ST_Z(point));
        EXCEPTION WHEN OTHERS THEN RETURN concat_ws(' ', 'E', sqlstate, translate(sqlerrm, E'\\n', ' ')); END $$;
        CREATE TEMP TABLE request (id int PRIMARY KEY, source int, target int, point text);
        COPY request FROM STDIN;\n{rows}\\.
        SELECT pg_temp.moved(format('SRID=%s;POINT(%s)', source, point)::geometry, target) FROM request ORDER BY id;"""
    psql = ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", url]
    return subprocess.run(psql, input=script, text=True, stdout=subprocess.PIPE, check=True).stdout.splitlines()


def area(srid: int) -> list[float]:
    west, south, east, north = map(float, SYSTEMS[srid][2].split(","))
    return [west, south, east + 360 * (east < west), north]


def points(box: list[float], fractions: list[tuple[float, float]]) -> Iterator[str]:
    for u, v in fractions:
        yield f"{(box[0] + (box[2] - box[0]) * u + 180) % 360 - 180:.6f} {box[1] + (box[3] - box[1]) * v:.6f} 100"


def anywhere(count: int) -> list[tuple[float, float]]:
    return [(random.random(), random.random()) for _ in range(count)]


def answers_of_postgis(url: str, every: int) -> list[tuple[Request, str]]:
    def answered(requests: list[Request]) -> list[tuple[Request, str]]:
        return [pair for pair in zip(requests, transform(url, requests), strict=True) if not pair[1].startswith("E")]

    fixed, srids = [(0.5, 0.5), (0.05, 0.05), (0.05, 0.95), (0.95, 0.05), (0.95, 0.95)], list(SYSTEMS)
    there = answered([(4326, srid, point) for srid in srids[::every] for point in points(area(srid), fixed + anywhere(4))])
    back = [(target, source, moved) for (source, target, _), moved in there]
    pairs: list[Request] = []
    while len(pairs) < 3 * PAIRS // every:
        source, target = random.sample(srids, 2)
        shared = [pick(a, b) for pick, a, b in zip([max, max, min, min], area(source), area(target), strict=True)]
        if shared[0] < shared[2] and shared[1] < shared[3]:
            pairs += [(source, target, point) for point in points(shared, anywhere(3))]
    starts = transform(url, [(4326, source, point) for source, _, point in pairs])
    between = [(source, target, start) for (source, target, _), start in zip(pairs, starts, strict=True) if not start.startswith("E")]
    return there + answered(back + between)


def metres_between(a: str, b: str, srid: int) -> float:
    """An upper bound: a foot counts as a metre, and a grad as a degree."""
    (x, y, z), definition = map(float, a.split()), SYSTEMS[srid][4]
    dx, dy, dz = (own - other for own, other in zip([x, y, z], map(float, b.split()), strict=True))
    if "+proj=longlat" in definition:
        return math.hypot(((dx + 180) % 360 - 180) * 111_700 * math.cos(math.radians(0.9 * y)), dy * 111_700, dz)
    unit = re.search(r"\+to_meter=(\S+)", definition)
    return math.hypot(math.hypot(dx, dy) * max(float(unit[1]) if unit else 1, 1), dz)


def compare(url: str, answers: list[tuple[Request, str]]) -> bool:
    """Prints the differences. True if the systems agree with WGS 84 on the other side."""
    worst: dict[tuple[int, ...], float] = defaultdict(float)
    refused: dict[tuple[int, ...], str] = {}
    for ((source, target, _), expected), found in zip(answers, transform(url, [request for request, _ in answers]), strict=True):
        key = (source + target - 4326,) if 4326 in (source, target) else (source, target)
        if found.startswith("E"):
            refused[key] = found
        worst[key] = max(worst[key], 0 if found.startswith("E") else metres_between(expected, found, target))
    far = {key: f"{metres:.0f} m" for key, metres in worst.items() if metres > TOLERANCE_METRES}
    for srids, problem in [*far.items(), *refused.items()]:
        print(*srids, problem)
    totals = [[sum(len(key) == length for key in keys) for keys in (worst, far, refused)] for length in (1, 2)]
    for name, (count, differing, failing) in zip(["systems", "pairs"], totals, strict=True):
        print(f"{count} {name}: {differing} differ by over {TOLERANCE_METRES} m, and {failing} are refused at some point")
    return totals[0][1] == 0 and totals[0][2] <= REFUSED_MAX


if __name__ == "__main__":
    random.seed(1)
    sys.exit(not compare(sys.argv[2], answers_of_postgis(sys.argv[1], int(sys.argv[3]) if sys.argv[3:] else 1)))
