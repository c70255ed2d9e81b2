"""Starts and stops scratch Cairn and PostgreSQL servers on loopback."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg

POSTGRES_SETTINGS = (
    "shared_buffers=1GB",
    "work_mem=64MB",
    "maintenance_work_mem=256MB",
    "max_wal_size=4GB",
    "checkpoint_timeout=30min",
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
)


def dsn(port: int, database: str = "bench") -> str:
    return f"host=127.0.0.1 port={port} user=root dbname={database}"


@dataclass
class Server:
    """A running system: the ports that clients use, and the processes whose CPU time counts."""

    name: str
    ports: list[int]
    pids: list[int]

    @property
    def dsn(self) -> str:
        return dsn(self.ports[0])

    def run(self, statement: str, timeout_s: int = 600) -> list[tuple[object, ...]]:
        with psycopg.connect(self.dsn, autocommit=True) as connection:
            connection.execute(f"set statement_timeout = '{timeout_s}s'")
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def cpu_seconds(self) -> float:
        """User and system time of the servers and their children, including those that have exited."""
        ticks = 0
        for entry in Path("/proc").glob("[0-9]*/stat"):
            try:
                fields = entry.read_text().rsplit(")", 1)[1].split()
            except OSError:
                continue
            if int(entry.parent.name) in self.pids or int(fields[1]) in self.pids:
                ticks += sum(map(int, fields[11:15]))
        return ticks / os.sysconf("SC_CLK_TCK")


@contextmanager
def cairn(binary: str, nodes: int, cache: str, base: int, work: Path) -> Iterator[Server]:
    ports = [base + 10 * node for node in range(nodes)]
    pids = []
    with ExitStack() as stack:
        for port in ports:
            command = [binary, "start", "--data", str(work / f"cairn{port}"), "--cache", cache]
            for offset, flag in enumerate(("--sql-addr", "--rpc-addr", "--http-addr")):
                command += [flag, f"127.0.0.1:{port + offset}"]
            if port != base:
                command += ["--join", f"127.0.0.1:{base + 1}"]
            log = work / f"cairn{port}.log"
            with log.open("w") as stderr:
                process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr, text=True)
            stack.enter_context(process)
            stack.callback(process.kill)
            pids.append(process.pid)
            if not (process.stdout and process.stdout.readline().startswith("ready")):
                sys.exit(f"Cairn did not start: {log.read_text()[-300:]}")
        with psycopg.connect(dsn(base, "cairn"), autocommit=True) as connection:
            connection.execute("create database bench")
        yield Server("Cairn", ports, pids)


@contextmanager
def postgres(programs: Path, nodes: int, base: int, work: Path) -> Iterator[Server]:
    home = work / "postgres"
    home.mkdir()
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root.
    if user:
        shutil.chown(home, user)

    def tool(name: str, *arguments: str | Path) -> None:
        subprocess.run([programs / name, *arguments], user=user, cwd=home, check=True, stdout=subprocess.DEVNULL)

    pids = []
    with ExitStack() as stack:
        for node in range(nodes):
            data = home / str(node)
            if node == 0:
                tool("initdb", "-D", data, "-A", "trust", "-U", "root", "-E", "UTF8", "--locale=C")
            else:
                primary = f"{dsn(base, 'postgres')} application_name=standby{node}"
                tool("pg_basebackup", "-d", primary, "-D", data, "-R", "-c", "fast")
            options = " -c ".join([f"-p {base + node}", *POSTGRES_SETTINGS])
            tool("pg_ctl", "-D", data, "-w", "-l", f"{data}.log", "-o", options, "start")
            stack.callback(tool, "pg_ctl", "-D", data, "-m", "immediate", "stop")
            pids.append(int((data / "postmaster.pid").read_text().split()[0]))
        with psycopg.connect(dsn(base, "postgres"), autocommit=True) as connection:
            connection.execute("create database bench")
            if nodes > 1:
                connection.execute("alter system set synchronous_standby_names = 'ANY 1 (*)'")
                connection.execute("select pg_reload_conf()")
        yield Server("PostgreSQL", [base] * nodes, pids)
