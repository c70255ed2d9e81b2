"""Measures one piece of work on both servers and prints a row of the table."""

import argparse
import statistics
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import psycopg

from .servers import Server


class Comparison:
    """The two servers, and the ratios measured so far. A ratio of 0 means failure."""

    def __init__(self, postgres: Server, cairn: Server, options: argparse.Namespace, work: Path) -> None:
        self.servers = (postgres, cairn)
        self.options = options
        self.work = work
        self.ratios: dict[str, float] = {}

    def prepare(self, *statements: str) -> None:
        for server in self.servers:
            for statement in statements:
                server.run(statement)

    def rate(self, name: str, load: Callable[[Server, int], float]) -> None:
        """`load` runs for the given seconds and returns a rate. The median ratio of the rounds counts."""
        seconds = self.options.seconds
        rates: tuple[list[float], list[float]] = ([], [])
        costs: tuple[list[float], list[float]] = ([], [])
        for _ in range(self.options.rounds):
            for side, server in enumerate(self.servers):
                before = server.cpu_seconds()
                rates[side].append(load(server, seconds))
                costs[side].append((server.cpu_seconds() - before) * 1e6 / max(rates[side][-1] * seconds, 1))
        if not all(rates[0] + rates[1]):
            self.record(name, ["", "failed"], 0, "")
            return
        ratio = statistics.median(cairn / postgres for postgres, cairn in zip(*rates, strict=True))
        cpu = "server CPU µs: {:.0f} and {:.0f}".format(*map(statistics.median, costs))
        self.record(name, [f"{statistics.median(side):,.0f}/s" for side in rates], ratio, cpu)

    def duration(self, name: str, job: Callable[[Server], object], repeats: int = 1) -> None:
        """Both servers must return the same result. The fastest of the repeats counts; the first is shown too."""
        times, firsts, results = [], [], []
        for server in self.servers:
            spans = []
            for _ in range(repeats):
                began = time.monotonic()
                try:
                    result = job(server)
                except (psycopg.Error, subprocess.CalledProcessError) as error:
                    self.record(name, ["", "failed"], 0, f"{server.name}: {str(error).splitlines()[0][:90]}")
                    return
                spans.append(time.monotonic() - began)
            times.append(min(spans))
            firsts.append(spans[0])
            results.append(result)
        figures = [f"{span * 1000:,.0f} ms" for span in times]
        if results[0] == results[1]:
            remark = f"first run: {firsts[0] / firsts[1]:.2f}" if repeats > 1 else ""
            self.record(name, figures, times[0] / times[1], remark)
        else:
            self.record(name, figures, 0, "RESULTS DIFFER")

    def record(self, name: str, figures: list[str], ratio: float, remark: str) -> None:
        self.ratios[name] = float(f"{ratio:.3g}")
        print(f"{name:30}{figures[0]:>13}{figures[1]:>13}{ratio:8.2f}  {remark}", flush=True)
