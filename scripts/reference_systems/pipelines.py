"""Divides a pipeline of PROJ into the map projection and the datum shift. A step that is not known here raises an error."""

import math
from collections.abc import Callable
from dataclasses import dataclass

SHIFT_STEPS = {"cart", "helmert", "molobadekas", "geogoffset", "longlat", "push", "pop", "noop"}
AXIS_STEPS = {"axisswap", "unitconvert"}


@dataclass
class Step:
    name: str
    is_inverse: bool
    parameters: dict[str, str]

    def numbers(self, *names: str) -> list[float]:
        return [float(self.parameters.get(name, 0)) for name in names]


def steps_of(pipeline: str) -> list[Step]:
    steps = []
    for text in pipeline.removeprefix("+proj=pipeline +step").split("+step"):
        parameters = {word[1:].partition("=")[0]: word.partition("=")[2] for word in text.split()}
        steps.append(Step(parameters.pop("proj"), parameters.pop("inv", None) is not None, parameters))
    return steps


def spell(parameters: dict[str, str]) -> str:
    return " ".join(f"+{name}={value}" if value else f"+{name}" for name, value in parameters.items())


def number(value: float) -> str:
    return f"{value + 0.0:.12g}"


def projection_of(pipeline: str) -> str:
    """The PROJ string of the projected system with which the pipeline begins."""
    swapped, opposite, unit = [0, 1], False, {}
    for step in steps_of(pipeline):
        if step.name == "axisswap":
            swapped.reverse()
            opposite ^= {"2,1": False, "-2,-1": True}[step.parameters["order"]]
        elif step.name == "unitconvert":
            name = step.parameters.get("xy_in", "m")
            unit = {} if name == "m" else {"units" if name[0].isalpha() else "to_meter": name}
        else:
            assert step.is_inverse and step.name not in SHIFT_STEPS, pipeline
            directions = step.parameters.pop("axis", "enu").translate(str.maketrans("enws", "wsen") if opposite else {})
            axis = "".join(directions[index] for index in swapped) + "u"
            # A missing lat_0 is not zero in every projection.
            kept = {name: value for name, value in step.parameters.items() if name not in ("x_0", "y_0") or value != "0"}
            return spell({"proj": step.name} | kept | unit | ({} if axis == "enu" else {"axis": axis}))
    raise ValueError(f"no projection in {pipeline}")


def helmert_of(step: Step) -> str:
    """The seven parameters in the position vector convention. Those that change with time have their values at the epoch."""
    assert "exact" not in step.parameters and "theta" not in step.parameters, step
    sign = -1 if step.parameters.get("convention") == "coordinate_frame" else 1
    translation, (scale,) = step.numbers("x", "y", "z"), step.numbers("s")
    rotation = [sign * seconds for seconds in step.numbers("rx", "ry", "rz")]
    # Molodensky-Badekas rotates and scales about a pivot, which amounts to another translation.
    x, y, z = pivot = step.numbers("px", "py", "pz")
    rx, ry, rz = (math.radians(seconds / 3600) for seconds in rotation)
    turned = [x - rz * y + ry * z, rz * x + y - rx * z, -ry * x + rx * y + z]
    translation = [by + before - (1 + scale / 1e6) * after for by, before, after in zip(translation, pivot, turned, strict=True)]
    values = [*translation, *rotation, scale] if any(rotation) or scale else translation
    return "+towgs84=" + ",".join(map(number, values))


def drift_of(pipeline: str) -> float:
    """The most metres by which the result moves in a year."""
    radius, drift = 6_378_137, 0.0
    for step in steps_of(pipeline):
        drift += math.hypot(*step.numbers("dx", "dy", "dz")) + radius * math.radians(math.hypot(*step.numbers("drx", "dry", "drz")) / 3600)
    return drift


def shift_of(pipeline: str, ellipsoid: str, meridians: tuple[float, float], meridian_of: Callable[[str], float]) -> str:
    """The steps between Greenwich longitudes and latitudes on the source's datum and on the target's, as data/README.md describes them.

    `ellipsoid` is the source's, and `meridians` are the prime meridians of both.
    """
    result: list[str] = []
    helmerts: list[Step] = []
    offset = -meridians[0]

    def add_offset(east: float, north: float) -> None:
        if abs(east) > 1e-7 or north:
            result.append(f"{number(east)},{number(north)}")

    for index, step in enumerate(step for step in steps_of(pipeline) if step.name not in AXIS_STEPS):
        sign = -1 if step.is_inverse else 1
        if "pm" in step.parameters:
            offset -= sign * meridian_of(step.parameters["pm"])
        if step.name == "cart" and not step.is_inverse:
            add_offset(offset, 0)
            offset, ellipsoid = 0, spell(step.parameters)
        elif step.name == "cart":
            ends = [ellipsoid] * max(len(helmerts), 1) + [spell(step.parameters)]
            for at, helmert in enumerate(helmerts):
                sides = ends[at : at + 2]
                sides[helmert.is_inverse] += " " + helmert_of(helmert)
                result.append(" > ".join(sides))
            if not helmerts and ends[0] != ends[1]:
                result.append(" > ".join(ends))
            helmerts = []
        elif step.name in ("helmert", "molobadekas"):
            helmerts.append(step)
        elif step.name == "geogoffset":
            add_offset(*(sign * seconds / 3600 for seconds in step.numbers("dlon", "dlat")))
        else:
            assert step.name in SHIFT_STEPS or (index == 0 and step.is_inverse), pipeline
    assert not helmerts, pipeline
    add_offset(offset + meridians[1], 0)
    return "; ".join(result)
