"""Runs the load generators. A rate is in transactions per second, and 0 if the run failed."""

import re
import subprocess
import sys
from collections.abc import Iterable

from .servers import Server, dsn

CLIENTS = 8


def call(*command: str) -> None:
    subprocess.run(command, check=True, capture_output=True)


def pgbench(server: Server, seconds: int, *arguments: str, clients: int = CLIENTS) -> float:
    def command(port: int, share: int) -> list[str]:
        threads = 2 if len(server.ports) == 1 and share > 1 else 1
        return ["pgbench", "-n", f"-c{share}", f"-j{threads}", f"-T{seconds}", *arguments, dsn(port)]

    commands = (command(port, share) for port, share in _shares(server, clients))
    return _total_rate(server, commands, r"(?s)number of failed transactions: 0 .*\ntps = ([\d.]+)")


def sysbench(server: Server, seconds: int, test: str) -> float:
    commands = (
        sysbench_command(port, f"--threads={share}", f"--time={seconds}", f"oltp_{test}", "run")
        for port, share in _shares(server, CLIENTS)
    )
    return _total_rate(server, commands, r"transactions: +\d+ +\(([\d.]+) per sec")


def tpcc(server: Server, seconds: int, cairn: str, clients: int) -> float:
    """Connects to the first node only."""
    command = [cairn, "workload", "run", "tpcc", f"--clients={clients}", f"--seconds={seconds}", "--no-check"]
    return _total_rate(server, [[*command, server.dsn]], r"([\d.]+) new orders per minute") / 60


def sysbench_command(port: int, *arguments: str) -> list[str]:
    target = f"--db-driver=pgsql --pgsql-host=127.0.0.1 --pgsql-port={port} --pgsql-user=root --pgsql-db=bench"
    return ["sysbench", *target.split(), "--tables=4", "--table-size=50000", *arguments]


def _shares(server: Server, clients: int) -> list[tuple[int, int]]:
    """Spreads the clients over the nodes: pairs of a port and its number of clients."""
    ports = server.ports[:clients]
    return [(port, len(range(node, clients, len(ports)))) for node, port in enumerate(ports)]


def _total_rate(server: Server, commands: Iterable[list[str]], pattern: str) -> float:
    runs = [subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) for line in commands]
    outputs = [run.communicate()[0] for run in runs]
    total = 0.0
    for run, output in zip(runs, outputs, strict=True):
        found = re.search(pattern, output)
        if run.returncode or not found:
            print(f"{server.name} failed: {output.strip()[-300:]}", file=sys.stderr)
            return 0
        total += float(found[1])
    return total
