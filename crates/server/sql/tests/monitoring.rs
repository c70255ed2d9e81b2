//! Statistics, sessions and ALTER SYSTEM on two nodes.

use sql::session::Session;

use crate::pair::pair;
use crate::support::{Answer, connect, connect_as, must, run};

/// One line for each row, with `|` between the values.
async fn rows(session: &mut Session, query: &str) -> Vec<String> {
    let answer = must(session, query).await;
    let line = |row: Vec<Option<String>>| row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|");
    answer.rows.into_iter().map(line).collect()
}

async fn sqlstate(session: &mut Session, statement: &str) -> String {
    run(session, statement).await.err().map(|error| error.state().to_owned()).unwrap_or_default()
}

async fn sessions() -> (Session, Session) {
    let [first, second] = pair().await;
    (connect(&first).await, connect(&second).await)
}

#[tokio::test(start_paused = true)]
async fn the_statements_of_all_nodes_and_protocols_add_up() {
    let (mut here, mut there) = sessions().await;
    rows(&mut here, "create extension pg_stat_statements; create table t (a int primary key)").await;
    rows(&mut here, "insert into t values (1), (2)").await;
    for a in 0..4 {
        rows(&mut here, &format!("select a from t where a = {a}")).await;
    }
    there.parse("", "select a from t where a = $1", &[]).await.unwrap();
    for rows_max in [0, 1] {
        there.bind("", "", vec![Some("1".into())], &[]).await.unwrap();
        there.execute("", rows_max, &mut Answer::default()).await.unwrap();
        there.sync(&mut Answer::default()).await.unwrap();
    }
    let query = "select query, calls, rows from public.pg_stat_statements where query like 'select a %'";
    assert_eq!(rows(&mut there, query).await, ["select a from t where a = $1|6|4"]);
    let scans = "select idx_scan, idx_tup_fetch, n_tup_ins from pg_stat_user_tables";
    assert_eq!(rows(&mut there, scans).await, ["6|4|2"]);

    rows(&mut there, "select pg_stat_statements_reset(), pg_stat_reset()").await;
    assert_eq!(rows(&mut here, query).await, [""; 0]);
    assert_eq!(rows(&mut here, scans).await, ["0|0|0"]);
}

#[tokio::test(start_paused = true)]
async fn a_portal_that_is_fetched_in_pieces_is_one_call() {
    let (mut session, _) = sessions().await;
    session.parse("", "select generate_series(1, 5)", &[]).await.unwrap();
    session.bind("", "", Vec::new(), &[]).await.unwrap();
    for _ in 0..3 {
        session.execute("", 2, &mut Answer::default()).await.unwrap();
    }
    session.sync(&mut Answer::default()).await.unwrap();
    assert_eq!(rows(&mut session, "select calls, rows from pg_stat_statements").await, ["1|5"]);
}

#[tokio::test(start_paused = true)]
async fn a_plan_change_and_errors_are_shown_without_constants() {
    let (mut here, mut there) = sessions().await;
    let find = "select a from t where b = 'sesame' and a + 4711 > 0";
    rows(&mut here, "create table t (a int primary key, b text default 'sesame')").await;
    rows(&mut here, "create role ann password 'sesame'; do $$ begin perform 'sesame'; end $$").await;
    rows(&mut here, find).await;
    rows(&mut here, "create index t_b on t (b)").await;
    rows(&mut there, find).await;
    rows(&mut here, "drop table t /* sesame */").await;
    assert_eq!(sqlstate(&mut here, find).await, "42P01");

    let counts = "select calls, errors, plans from cairn.statements where query like 'select a %'";
    assert_eq!(rows(&mut there, counts).await, ["2|1|2"]);
    let plans = "select plan from cairn.statement_plans join cairn.statements using (queryid) where errors > 0";
    let plans = rows(&mut there, plans).await.join("\n");
    assert!(plans.contains("Seq Scan on t") && plans.contains("using t_b on t"), "{plans}");
    let texts = "select query from cairn.statements union all select plan from cairn.statement_plans";
    let texts = rows(&mut there, texts).await.join("\n");
    assert!(texts.contains("create role ann password $1"), "{texts}");
    assert!(!texts.contains("sesame") && !texts.contains("4711"), "{texts}");
}

#[tokio::test(start_paused = true)]
async fn a_role_sees_the_texts_only_of_its_own_statements() {
    let [first, second] = pair().await;
    let mut root = connect(&first).await;
    rows(&mut root, "create role ann login").await;
    let mut ann = connect_as(&second, "ann").await;
    rows(&mut ann, "select 1").await;
    let statements = "select query, queryid is null from pg_stat_statements order by 2";
    assert_eq!(rows(&mut ann, statements).await, ["select $1|f", "<insufficient privilege>|t"]);
    let of_root = "select query from pg_stat_activity where usename = 'root'";
    assert_eq!(rows(&mut ann, of_root).await, ["<insufficient privilege>"]);
    for view in ["statements", "statement_plans", "sessions"] {
        assert_eq!(sqlstate(&mut ann, &format!("table cairn.{view}")).await, "42501");
    }
    assert_eq!(sqlstate(&mut ann, "select pg_stat_reset()").await, "42501");

    rows(&mut root, "grant pg_read_all_stats to ann").await;
    assert_eq!(rows(&mut ann, of_root).await, ["grant pg_read_all_stats to ann"]);
}

#[tokio::test(start_paused = true)]
async fn the_number_of_statements_is_bounded() {
    let (mut here, mut there) = sessions().await;
    rows(&mut there, "alter system set pg_stat_statements.max = 100").await;
    for number in 0..300 {
        rows(&mut here, &format!("select 1 as c{number}")).await;
    }
    let query = "select count(*) between 50 and 101, (select dealloc >= 200 from pg_stat_statements_info) \
                 from pg_stat_statements";
    assert_eq!(rows(&mut here, query).await, ["t|t"]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_listed_on_other_nodes_however_large_its_locked_keys_are() {
    let (mut here, mut there) = sessions().await;
    rows(&mut here, "create table t (k text primary key)").await;
    for number in 10..80 {
        rows(&mut here, &format!("insert into t values ('{number}' || repeat('x', 1000000))")).await;
    }
    rows(&mut here, "begin; lock table t in share mode; select 1 from t where k < '12' for update").await;
    assert_eq!(rows(&mut there, "select count(key) from cairn.locks where table_name = 't'").await, ["2"]);

    rows(&mut here, "select 1 from t for update").await;
    let counts = "select locks from cairn.transactions where session_id <> pg_backend_pid()";
    assert_eq!(rows(&mut there, counts).await, ["71"]);
    let kinds = "select locktype from pg_locks where pid <> pg_backend_pid() and not fastpath order by 1";
    assert_eq!(rows(&mut there, kinds).await, ["relation", "transactionid"]);
    assert_eq!(sqlstate(&mut there, "select count(*) from cairn.locks").await, "54000");
}

#[tokio::test(start_paused = true)]
async fn alter_system_changes_the_defaults_of_open_sessions_on_all_nodes() {
    let [first, second] = pair().await;
    let (mut here, mut there) = (connect(&first).await, connect(&second).await);
    let show = "select setting, source from pg_settings where name = 'lock_timeout'";
    rows(&mut here, "alter system set lock_timeout = '2s'").await;
    assert_eq!(rows(&mut there, show).await, ["2000|configuration file"]);
    rows(&mut there, "set lock_timeout = '3s'").await;
    assert_eq!(rows(&mut there, show).await, ["3000|session"]);
    rows(&mut there, "reset lock_timeout; alter database cairn set lock_timeout = '4s'").await;
    assert_eq!(rows(&mut there, show).await, ["2000|configuration file"]);
    assert_eq!(rows(&mut connect(&second).await, show).await, ["4000|database"]);

    rows(&mut here, "alter system set statement_memory = '1MB'").await;
    assert_eq!(rows(&mut there, "show statement_memory").await, ["1MB"]);
    rows(&mut here, "alter system reset all").await;
    assert_eq!(rows(&mut there, show).await, ["0|default"]);
    assert_eq!(rows(&mut there, "show statement_memory").await, ["256MB"]);
}

#[tokio::test(start_paused = true)]
async fn alter_system_checks_its_setting_and_its_privilege() {
    let [first, second] = pair().await;
    let mut root = connect(&first).await;
    for (statement, state) in [
        ("alter system set nonsense = 1", "42704"),
        ("alter system set lock_timeout = 'soon'", "22023"),
        ("alter system set cairn.range_bytes_max = 1", "22023"),
        ("alter system set server_version = '16'", "22023"),
        ("alter system set server_version_num = 180000", "55P02"),
        ("alter system set role = root", "55P02"),
        ("alter system set shared_buffers = '1GB'", "0A000"),
        ("set cairn.range_bytes_max = '1GB'", "55P02"),
        ("select 1; alter system reset all", "25001"),
    ] {
        assert_eq!(sqlstate(&mut root, statement).await, state, "{statement}");
    }
    assert_eq!(run(&mut root, "alter system set jit = off").await.unwrap().notices.len(), 1, "it has no effect");

    rows(&mut root, "create role ann login; grant alter system on parameter timezone to ann").await;
    let mut ann = connect_as(&second, "ann").await;
    assert_eq!(sqlstate(&mut ann, "alter system set lock_timeout = 1").await, "42501");
    assert_eq!(sqlstate(&mut ann, "alter system reset all").await, "42501");
    rows(&mut ann, "alter system set timezone = 'Asia/Tokyo'").await;
    assert_eq!(rows(&mut root, "show timezone").await, ["Asia/Tokyo"]);
}
