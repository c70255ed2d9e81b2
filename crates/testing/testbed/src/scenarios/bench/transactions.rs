//! Benchmarks of short transactions, which compare rates.

use super::comparison::Comparison;
use super::server::CLIENTS;
use crate::error::{Error, Result};
use crate::report::quantity;
use crate::system::job;

/// The name and the flags of each of pgbench's own scripts, with prepared statements.
pub const SCRIPTS: [(&str, &str); 3] = [SELECT, SIMPLE_UPDATE, ("tpcb", "-M prepared")];
pub const SELECT: (&str, &str) = ("select-prepared", "-S -M prepared");
pub const SIMPLE_UPDATE: (&str, &str) = ("simple-update", "-N -M prepared");

pub fn pgbench(comparison: &Comparison) -> Result<()> {
    comparison.load_accounts()?;
    for (name, clients, flags) in [
        ("select-simple", CLIENTS, "-S -M simple"),
        ("select-extended", CLIENTS, "-S -M extended"),
        ("select-prepared", CLIENTS, "-S -M prepared"),
        ("simple-update", CLIENTS, "-N -M prepared"),
        ("tpcb", CLIENTS, "-M prepared"),
        ("tpcb-1-client", 1, "-M prepared"),
        ("tpcb-64-clients", 64, "-M prepared"),
    ] {
        comparison.rate(name, |server, seconds| server.pgbench(seconds, clients, flags, None))?;
    }
    Ok(())
}

pub fn sysbench(comparison: &Comparison) -> Result<()> {
    let rows = comparison.options.rows(50_000);
    comparison.duration("sysbench-load", 1, |server| server.prepare_sysbench(rows))?;
    for test in ["read_only", "read_write", "write_only", "update_index", "insert"] {
        comparison.rate(&format!("sysbench-{test}"), |server, seconds| server.sysbench(seconds, rows, test))?;
    }
    Ok(())
}

/// What a web application sends: unprepared statements, secondary indexes, joins, foreign keys and generated ids.
pub fn orm(comparison: &Comparison) -> Result<()> {
    let (authors, posts) = (comparison.options.rows(10_000), comparison.options.rows(200_000));
    let flagged = posts / 10;
    for statement in [
        "create table author (id bigserial primary key, email text not null unique, active boolean not null)",
        "create table post (id bigserial primary key, author_id bigint not null references author, \
         state text not null, created timestamptz not null, body text not null)",
        "create index on post (author_id, created)",
        "create index on post (state)",
        &format!(
            "insert into author (email, active) \
             select 'a' || i || '@example.org', i % 10 > 0 from generate_series(1, {authors}) i"
        ),
        &format!(
            "insert into post (author_id, state, created, body) \
             select 1 + i * 7919::bigint % {authors}, case when i % {flagged} = 0 then 'flagged' else 'live' end, \
             timestamptz '2025-01-01' + i * interval '1 minute', repeat(md5(i::text), 6) \
             from generate_series(1, {posts}) i"
        ),
        "analyze",
    ] {
        comparison.prepare(statement)?;
    }
    let page = format!(
        "\\set a random(1, {authors})\n\
         select p.id, p.created, p.body, a.email from post p join author a on a.id = p.author_id \
         where p.author_id = :a and p.state = 'live' order by p.created desc limit 10;"
    );
    let rare_value = "select p.id, a.email from author a join post p on p.author_id = a.id \
                      where a.active and p.state = 'flagged';";
    let insert = format!(
        "\\set a random(1, {authors})\n\
         insert into post (author_id, state, created, body) values (:a, 'live', now(), 'hello') returning id;"
    );
    script_rate(comparison, "orm-page", "-M extended", &page)?;
    script_rate(comparison, "orm-rare-value", "-M extended", rare_value)?;
    script_rate(comparison, "orm-insert", "-M extended", &insert)
}

/// A job queue leaves dead versions at its head, and a counter leaves them on one row.
pub fn queue(comparison: &Comparison) -> Result<()> {
    let (table, script) = job_queue("job");
    comparison.prepare(&table)?;
    comparison.prepare("create table counter (id int primary key, n bigint)")?;
    comparison.prepare("insert into counter values (1, 0)")?;
    script_rate(comparison, "queue", "-M prepared", &script)?;
    script_rate(comparison, "hot-row", "-M prepared", "update counter set n = n + 1 where id = 1;")
}

/// Runs the job queue on Cairn for five intervals. The ratio is that of the last interval's rate to the first's.
pub fn queue_endurance(comparison: &Comparison) -> Result<()> {
    const NAME: &str = "queue-endurance";
    let (cairn, interval) = (&comparison.cairn, comparison.options.interval);
    let (table, script) = job_queue("lasting_job");
    cairn.run(&table)?;
    let rates: Result<Vec<f64>> =
        (0..5).map(|_| cairn.pgbench(interval, CLIENTS, "-M prepared", Some(&script))).collect();
    if let Some(rates) = comparison.unless_failed(NAME, rates)? {
        let all: Vec<String> = rates.iter().map(|rate| quantity(*rate, "/s")).collect();
        let remark = format!("last to first {interval} s of Cairn: {}", all.join(", "));
        comparison.row(NAME, None, rates[4], "/s", rates[4] / rates[0], &remark);
    }
    Ok(())
}

/// Order entry without think times, at SERIALIZABLE on both servers and at the first node. The rate counts new orders.
pub fn tpcc(comparison: &Comparison) -> Result<()> {
    let (options, warehouses) = (comparison.options, comparison.options.warehouses);
    let workload = |arguments: String| job::run(&mut comparison.cluster.cairn(&format!("workload {arguments}")));
    let size =
        format!("--warehouses={warehouses} --customers={} --items={}", options.rows(3000), options.rows(100_000));
    comparison.duration("tpcc-load", 1, |server| workload(format!("init tpcc {size} {}", server.url())).map(drop))?;
    comparison.rate("tpcc", |server, seconds| {
        let output =
            workload(format!("run tpcc --clients={warehouses} --seconds={seconds} --no-check {}", server.url()))?;
        let per_minute = output.split_once(" new orders per minute").and_then(|(before, _)| before.rsplit(' ').next());
        let per_minute = per_minute.and_then(|word| word.parse::<f64>().ok());
        Ok(per_minute.ok_or_else(|| Error::Failed(format!("the workload printed no rate: {output}")))? / 60.0)
    })
}

/// The statement that creates a queue's table, and the script that adds a job and takes the oldest one.
fn job_queue(table: &str) -> (String, String) {
    let script = format!(
        "insert into {table} (payload) values ('work');\n\
         delete from {table} where id = (select id from {table} order by id for update skip locked limit 1) \
         returning payload;"
    );
    (format!("create table {table} (id bigserial primary key, payload text)"), script)
}

pub fn script_rate(comparison: &Comparison, name: &str, flags: &str, script: &str) -> Result<()> {
    comparison.rate(name, |server, seconds| server.pgbench(seconds, CLIENTS, flags, Some(script)))
}
