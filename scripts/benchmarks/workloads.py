"""The groups of workloads, one function each."""

import os
import time
from functools import partial

from . import clients
from .comparison import Comparison
from .servers import Server

QUEUE_TABLE = "create table {0} (id bigserial primary key, payload text)"
QUEUE_SCRIPT = """insert into {0} (payload) values ('work');
delete from {0} where id = (select id from {0} order by id for update skip locked limit 1) returning payload;
"""


def pgbench(c: Comparison) -> None:
    _load_accounts(c)
    _pgbench_rate(c, "select-simple", "-S", "-Msimple")
    _pgbench_rate(c, "select-extended", "-S", "-Mextended")
    _pgbench_rate(c, "select-prepared", "-S", "-Mprepared")
    _pgbench_rate(c, "simple-update", "-N", "-Mprepared")
    _pgbench_rate(c, "tpcb", "-Mprepared")
    _pgbench_rate(c, "tpcb-1-client", "-Mprepared", count=1)
    _pgbench_rate(c, "tpcb-64-clients", "-Mprepared", count=64)


def sysbench(c: Comparison) -> None:
    def load(server: Server) -> None:
        clients.call(*clients.sysbench_command(server.ports[0], "oltp_read_write", "prepare"))

    c.duration("sysbench-load", load)
    for test in ("read_only", "read_write", "write_only", "update_index", "insert"):
        c.rate(f"sysbench-{test}", partial(clients.sysbench, test=test))


def orm(c: Comparison) -> None:
    """What a web application sends: unprepared statements, secondary indexes, joins, foreign keys, generated ids."""
    c.prepare(
        "create table author (id bigserial primary key, email text not null unique, active boolean not null)",
        "create table post (id bigserial primary key, author_id bigint not null references author,"
        " state text not null, created timestamptz not null, body text not null)",
        "create index on post (author_id, created)",
        "create index on post (state)",
        "insert into author (email, active)"
        " select 'a' || i || '@example.org', i % 10 > 0 from generate_series(1, 10000) i",
        "insert into post (author_id, state, created, body)"
        " select 1 + i * 7919::bigint % 10000, case when i % 20000 = 0 then 'flagged' else 'live' end,"
        " timestamptz '2025-01-01' + i * interval '1 minute', repeat(md5(i::text), 6)"
        " from generate_series(1, 200000) i",
        "analyze",
    )
    pick = "\\set a random(1, 10000)\n"
    scripts = {
        "orm-page": f"{pick}select p.id, p.created, p.body, a.email from post p join author a on a.id = p.author_id"
        " where p.author_id = :a and p.state = 'live' order by p.created desc limit 10;\n",
        "orm-rare-value": "select p.id, a.email from author a join post p on p.author_id = a.id"
        " where a.active and p.state = 'flagged';\n",
        "orm-insert": f"{pick}insert into post (author_id, state, created, body)"
        " values (:a, 'live', now(), 'hello') returning id;\n",
    }
    for name, text in scripts.items():
        _pgbench_rate(c, name, _script(c, name, text), "-Mextended")


def bulk(c: Comparison) -> None:
    _load_accounts(c)
    _statement(c, "create-index", "create index by_branch on pgbench_accounts (bid, aid)")
    c.prepare("drop index if exists by_branch")
    _statement(c, "create-table-as", "create table copied as select * from pgbench_accounts")
    _statement(c, "update-many", "update copied set abalance = abalance + 1 where aid % 4 = 0")
    _statement(c, "delete-many", "delete from copied where aid % 2 = 0")
    copy_out = ("psql", "-Xq", "-o", os.devnull, "-c", "copy pgbench_accounts to stdout")
    c.duration("copy-out", lambda server: clients.call(*copy_out, server.dsn))


def bulk_scattered(c: Comparison) -> None:
    """Bulk statements over indexes whose order is not that of the table."""
    c.prepare(
        "create table parent (id int primary key)",
        "create table child (id int primary key, parent int, code text, n int)",
        "insert into parent select generate_series(0, 99999)",
        "insert into child select i, i * 7919::bigint % 100000, md5(i::text) from generate_series(1, 1000000) i",
        "analyze parent, child",
    )
    statements = {
        "index": "create index on child (parent)",
        "foreign-key": "alter table child add foreign key (parent) references parent",
        "update-join": "update child c set n = 1 from parent p where p.id = c.parent and p.id % 2 = 0",
        "delete": "delete from child where id % 4 = 0",
        "unique-index": "create unique index on child (code)",
        "unique-delete": "delete from child where id % 4 = 1",
    }
    for name, statement in statements.items():
        _statement(c, f"scattered-{name}", statement)


def scan(c: Comparison) -> None:
    _load_accounts(c)
    queries = {
        "count": "select count(*) from pgbench_accounts",
        "filter-aggregate": "select count(*), sum(bid), min(aid), max(aid) from pgbench_accounts where aid % 7 = 3",
        "group": "select bid, count(*), avg(aid) from pgbench_accounts group by bid order by bid",
        "join": "select count(*) from pgbench_accounts a join pgbench_accounts b on b.aid = a.aid + a.bid",
        "top-10": "select aid from pgbench_accounts order by aid % 1000 desc, aid limit 10",
        "min-max": "select min(aid), max(aid) from pgbench_accounts",
    }
    for name, query in queries.items():
        _statement(c, f"scan-{name}", query, repeats=3)


def queue(c: Comparison) -> None:
    """A job queue leaves dead versions at its head, and a counter leaves them on one row."""
    c.prepare(
        QUEUE_TABLE.format("job"),
        "create table counter (id int primary key, n bigint)",
        "insert into counter values (1, 0)",
    )
    _pgbench_rate(c, "queue", _script(c, "queue", QUEUE_SCRIPT.format("job")), "-Mprepared")
    _pgbench_rate(c, "hot-row", _script(c, "hot-row", "update counter set n = n + 1 where id = 1;\n"), "-Mprepared")


def queue_endurance(c: Comparison) -> None:
    """Runs the job queue on Cairn for five intervals. The ratio is that of the last interval's rate to the first's."""
    cairn = c.servers[1]
    cairn.run(QUEUE_TABLE.format("lasting_job"))
    script = _script(c, "queue-endurance", QUEUE_SCRIPT.format("lasting_job"))
    rates = [clients.pgbench(cairn, c.options.interval, script, "-Mprepared") for _ in range(5)]
    remark = f"last to first {c.options.interval} s of Cairn: " + ", ".join(f"{rate:,.0f}/s" for rate in rates)
    c.record("queue-endurance", ["", f"{rates[-1]:,.0f}/s"], rates[-1] / rates[0] if all(rates) else 0, remark)


def tpcc(c: Comparison) -> None:
    """Order entry without think times, at SERIALIZABLE on both servers. The rate counts new orders."""

    def load(server: Server) -> None:
        clients.call(c.options.cairn, "workload", "init", "tpcc", f"--warehouses={c.options.warehouses}", server.dsn)

    c.duration("tpcc-load", load)
    c.rate("tpcc", partial(clients.tpcc, cairn=c.options.cairn, clients=c.options.warehouses))


def _load_accounts(c: Comparison) -> None:
    if "load" not in c.ratios:
        c.duration("load", lambda server: clients.call("pgbench", "-iq", f"-s{c.options.scale}", server.dsn))
        time.sleep(10)  # Keeps the load's checkpoints and compactions out of the next measurement.


def _script(c: Comparison, name: str, text: str) -> str:
    """Writes a pgbench script and returns the argument that selects it."""
    path = c.work / f"{name}.sql"
    path.write_text(text)
    return f"--file={path}"


def _pgbench_rate(c: Comparison, name: str, *arguments: str, count: int = clients.CLIENTS) -> None:
    c.rate(name, lambda server, seconds: clients.pgbench(server, seconds, *arguments, clients=count))


def _statement(c: Comparison, name: str, statement: str, repeats: int = 1) -> None:
    c.duration(name, lambda server: server.run(statement), repeats)
