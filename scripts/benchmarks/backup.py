"""Backup and restore of pgbench's tables, against `pg_dump -Fc` and `pg_restore`. Scale 70 is 1 GiB in PostgreSQL."""

import subprocess
from pathlib import Path

from .comparison import Comparison
from .memory import MIB, memory_growth
from .servers import Server, dsn

CONTENTS = "select count(*), sum(aid::bigint * bid + abalance) from pgbench_accounts"


def size_of(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.rglob("*") if file.is_file())


def run(comparison: Comparison) -> None:
    postgres, cairn = comparison.servers
    programs, binary = comparison.options.postgres, comparison.options.cairn
    dump, folder = comparison.work / "bench.dump", comparison.work / "backups"

    def tool(*command: str | Path) -> None:
        subprocess.run(command, check=True, capture_output=True)

    def back_up(server: Server) -> None:
        if server is postgres:
            tool(programs / "pg_dump", "-Fc", "-f", dump, server.dsn)
        else:
            tool(binary, "backup", "create", folder, server.dsn)

    def restore(server: Server) -> None:
        if server is postgres:
            server.run("create database restored")
            tool(programs / "pg_restore", "-d", dsn(server.ports[0], "restored"), dump)
        else:
            tool(binary, "restore", folder, "--database", "bench", "--as", "restored", server.dsn)

    for server in comparison.servers:
        tool(programs / "pgbench", "-iq", "-I", "dtpg", "-s", str(comparison.options.backup_scale), server.dsn)
    with memory_growth(cairn, "  memory of a node"):
        comparison.duration("backup", back_up)
    full = size_of(folder)
    cairn.run("update pgbench_accounts set abalance = aid where aid % 100 = 0")
    back_up(cairn)
    print(f"{'  size of the backup':30}{f'{dump.stat().st_size / MIB:,.1f} MiB':>13}{f'{full / MIB:,.1f} MiB':>13}")
    print(f"{'  increment after changing 1% of the rows':43}{f'{(size_of(folder) - full) / MIB:,.1f} MiB':>13}")
    with memory_growth(cairn, "  memory of a node"):
        comparison.duration("restore", restore)
    for server in comparison.servers:
        query = [programs / "psql", "-XAt", "-c", CONTENTS]
        contents = {subprocess.check_output([*query, dsn(server.ports[0], name)]) for name in ("bench", "restored")}
        if len(contents) > 1:
            comparison.record("restore", ["", "failed"], 0, f"{server.name}: THE ROWS DIFFER")
