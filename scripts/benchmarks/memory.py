"""Samples the resident memory of Cairn's nodes."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .servers import Server

MIB = 1 << 20


def resident_bytes(pid: int) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("RssAnon:")) * 1024


@contextmanager
def memory_growth(server: Server, name: str) -> Iterator[None]:
    """Prints the most that any node has grown during the block."""
    before = {pid: resident_bytes(pid) for pid in server.pids}
    growth, done = [0], threading.Event()

    def sample() -> None:
        while not done.wait(0.02):
            growth.append(max(resident_bytes(pid) - start for pid, start in before.items()))

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield
    finally:
        done.set()
        sampler.join()
    print(f"{name:43}{f'+{max(growth) / MIB:,.0f} MiB':>13}  from at most {max(before.values()) / MIB:,.0f} MiB")
