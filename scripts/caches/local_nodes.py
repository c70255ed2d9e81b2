"""Nodes on loopback, and the time that statements take on them."""

import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple


class Cost(NamedTuple):
    """In milliseconds."""

    elapsed: float
    cpu: float


@dataclass
class Nodes:
    """Each node uses three ports from `port` on, and a directory below `data`."""

    binary: str
    port: int
    data: Path
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    def address(self, node: int, offset: int) -> str:
        return f"127.0.0.1:{self.port + 3 * node + offset}"

    def url(self, node: int) -> str:
        return f"postgresql://root@{self.address(node, 0)}/cairn"

    @contextmanager
    def running(self, count: int, *flags: str) -> Iterator[None]:
        self.data.mkdir(exist_ok=True)
        if count > 1:
            flags += ("--expect", str(count), "--join", ",".join(self.address(node, 1) for node in range(count)))
        logs = [self.data / f"{node}.log" for node in range(count)]
        try:
            for node, log in enumerate(logs):
                command = [self.binary, "start", "--data", str(self.data / str(node)), *flags]
                for offset, service in enumerate(("sql", "rpc", "http")):
                    command += [f"--{service}-addr", self.address(node, offset)]
                with log.open("w") as output:
                    self.processes.append(subprocess.Popen(command, stdout=output, stderr=output))
            deadline = time.monotonic() + 120
            for process, log in zip(self.processes, logs):
                while not re.search("(?m)^ready", log.read_text()):
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise SystemExit(f"A node did not start:\n{log.read_text()}")
                    time.sleep(0.03)
            yield
        finally:
            for process in self.processes:
                process.terminate()
            while self.processes:
                self.processes.pop().wait()

    def cpu(self) -> float:
        nanoseconds = 0
        for process in self.processes:
            for thread in Path(f"/proc/{process.pid}/task").iterdir():
                with suppress(OSError):  # The thread has ended.
                    nanoseconds += int((thread / "schedstat").read_text().split()[0])
        return nanoseconds / 1e6

    def run(self, statements: str, node: int = 0) -> Cost:
        """The cost of all statements together."""
        before = self.cpu()
        command = ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null", self.url(node)]
        output = subprocess.check_output(command, input="\\timing\n" + statements, text=True)
        return Cost(sum(map(float, re.findall(r"Time: ([\d.]+)", output))), self.cpu() - before)

    def repeat(self, script: str, count: int, clients: int = 4) -> Cost:
        """The cost of one of `count` runs of a pgbench script."""
        before = self.cpu()
        command = ["pgbench", "-n", "-Mprepared", f"-c{clients}", f"-t{count // clients}", "--random-seed=1", "-f-"]
        output = subprocess.check_output([*command, self.url(0)], input=script, text=True)
        return Cost(1000 / float(re.findall(r"tps = ([\d.]+)", output)[0]), (self.cpu() - before) / count)
