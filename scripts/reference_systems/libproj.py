"""The few calls of PROJ's C library that the generator needs. Objects are not freed unless there are many of them."""

import ctypes
import math
import os
from ctypes import byref, c_char_p, c_double, c_int, c_void_p
from dataclasses import dataclass
from pathlib import Path
from typing import Any

PARTIAL_INTERSECTION = 1
DISCARD_OPERATION_IF_MISSING_GRID = 1


@dataclass(frozen=True)
class Area:
    """A box in degrees. It crosses the date line if `west` exceeds `east`."""

    west: float = -180
    south: float = -90
    east: float = 180
    north: float = 90
    name: str = ""

    def spans(self) -> list[tuple[float, float]]:
        return [(self.west, self.east)] if self.west <= self.east else [(self.west, 180), (-180, self.east)]

    def overlaps(self, other: "Area") -> bool:
        meet = any(a[0] <= b[1] and b[0] <= a[1] for a in self.spans() for b in other.spans())
        return meet and self.south <= other.north and other.south <= self.north


@dataclass(frozen=True)
class Operation:
    """One way to transform coordinates. The pipeline has PostGIS's order of axes, and an unknown accuracy is -1."""

    pipeline: str
    accuracy: float
    area: Area
    is_ballpark: bool


class Proj:
    def __init__(self, prefix: Path) -> None:
        # Without PROJ_DATA, the build of conda-forge takes every grid file for installed.
        os.environ.update(PROJ_DATA=str(prefix / "share/proj"), PROJ_NETWORK="OFF")
        self.library = ctypes.CDLL(str(prefix / "lib/libproj.so"))
        self.call("log_level", c_int, 0)
        self.factory = self.object("create_operation_factory_context", None)
        self.call("operation_factory_context_set_spatial_criterion", None, self.factory, PARTIAL_INTERSECTION)
        self.call("operation_factory_context_set_grid_availability_use", None, self.factory, DISCARD_OPERATION_IF_MISSING_GRID)

    def call(self, name: str, result: Any, *arguments: Any) -> Any:
        """Calls a function whose first argument is the context."""
        function = getattr(self.library, f"proj_{name}")
        function.restype = result
        return function(None, *arguments)

    def object(self, name: str, *arguments: Any) -> c_void_p:
        return c_void_p(self.call(name, c_void_p, *arguments))

    def system(self, name: str) -> c_void_p:
        return self.object("create", name.encode())

    def text(self, item: c_void_p) -> str:
        return bytes(self.call("as_proj_string", c_char_p, item, 0, None) or b"").decode()

    def wkt(self, name: str) -> str:
        wkt1_gdal, options = 4, (c_char_p * 2)(b"MULTILINE=NO", None)
        return bytes(self.call("as_wkt", c_char_p, self.system(name), wkt1_gdal, options)).decode()

    def area(self, item: c_void_p) -> Area:
        sides, name = [c_double() for _ in range(4)], c_char_p()
        if not self.call("get_area_of_use", c_int, item, *map(byref, sides), byref(name)):
            return Area()
        west, south, east, north = (side.value for side in sides)
        return Area(west, south, east, north, (name.value or b"").decode())

    def ellipsoid(self, name: str) -> str:
        return self.text(self.object("get_ellipsoid", self.system(name)))

    def prime_meridian(self, name: str) -> float:
        """In degrees east of Greenwich."""
        meridian, longitude, radians = self.object("get_prime_meridian", self.system(name)), c_double(), c_double()
        self.call("prime_meridian_get_parameters", c_int, meridian, byref(longitude), byref(radians), None)
        return math.degrees(longitude.value * radians.value)

    def operations(self, source: str, target: str) -> list[Operation]:
        """The operations among which PostGIS chooses if no grid file is installed, in PROJ's order."""
        found = self.object("create_operations", self.system(source), self.system(target), self.factory)
        operations = []
        for index in range(self.library.proj_list_get_count(found) if found else 0):
            item = self.object("list_get", found, index)
            normalized = self.object("normalize_for_visualization", item)
            if normalized and (pipeline := self.text(normalized)):
                accuracy = self.call("coordoperation_get_accuracy", c_double, item)
                is_ballpark = self.call("coordoperation_has_ballpark_transformation", c_int, item)
                operations.append(Operation(pipeline, accuracy, self.area(item), bool(is_ballpark)))
            self.library.proj_destroy(normalized)
            self.library.proj_destroy(item)
        return operations
