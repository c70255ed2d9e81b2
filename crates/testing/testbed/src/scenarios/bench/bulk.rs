//! Benchmarks of statements that read or write a whole table.

use super::comparison::Comparison;
use crate::error::Result;
use crate::load::psql;
use crate::system::job;

const FILTER_AGGREGATE: &str = "select count(*), sum(bid), min(aid), max(aid) from pgbench_accounts where aid % 7 = 3";

pub fn scan(comparison: &Comparison) -> Result<()> {
    comparison.load_accounts()?;
    for (name, query) in [
        ("count", "select count(*) from pgbench_accounts"),
        ("filter-aggregate", FILTER_AGGREGATE),
        ("group", "select bid, count(*), avg(aid) from pgbench_accounts group by bid order by bid"),
        ("join", "select count(*) from pgbench_accounts a join pgbench_accounts b on b.aid = a.aid + a.bid"),
        ("top-10", "select aid from pgbench_accounts order by aid % 1000 desc, aid limit 10"),
        ("min-max", "select min(aid), max(aid) from pgbench_accounts"),
    ] {
        comparison.statement(&format!("scan-{name}"), 3, query)?;
    }
    comparison.prepare("update pgbench_accounts set filler = 'changed' where aid % 1000 = 0")?;
    comparison.statement("scan-after-writes", 1, FILTER_AGGREGATE)
}

pub fn writes(comparison: &Comparison) -> Result<()> {
    comparison.load_accounts()?;
    comparison.statement("create-index", 1, "create index by_branch on pgbench_accounts (bid, aid)")?;
    comparison.prepare("drop index if exists by_branch")?;
    comparison.statement("create-table-as", 1, "create table copied as select * from pgbench_accounts")?;
    comparison.statement("update-many", 1, "update copied set abalance = abalance + 1 where aid % 4 = 0")?;
    comparison.statement("delete-many", 1, "delete from copied where aid % 2 = 0")?;
    let copy_out = ["-c", "copy pgbench_accounts to stdout"];
    comparison.duration("copy-out", 1, |server| job::run(psql(&server.url()).args(copy_out)).map(drop)).map(drop)
}

/// Bulk statements over indexes whose order is not that of the table.
pub fn scattered(comparison: &Comparison) -> Result<()> {
    let (parents, children) = (comparison.options.rows(100_000), comparison.options.rows(1_000_000));
    for statement in [
        "create table parent (id int primary key)",
        "create table child (id int primary key, parent int, code text, n int)",
        &format!("insert into parent select generate_series(0, {})", parents - 1),
        &format!(
            "insert into child select i, i * 7919::bigint % {parents}, md5(i::text) from generate_series(1, {children}) i"
        ),
        "analyze parent, child",
    ] {
        comparison.prepare(statement)?;
    }
    for (name, statement) in [
        ("index", "create index on child (parent)"),
        ("foreign-key", "alter table child add foreign key (parent) references parent"),
        ("update-join", "update child c set n = 1 from parent p where p.id = c.parent and p.id % 2 = 0"),
        ("delete", "delete from child where id % 4 = 0"),
        ("unique-index", "create unique index on child (code)"),
        ("unique-delete", "delete from child where id % 4 = 1"),
    ] {
        comparison.statement(&format!("scattered-{name}"), 1, statement)?;
    }
    Ok(())
}
