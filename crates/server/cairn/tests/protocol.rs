//! The wire protocol of a real node. The expected messages are those that PostgreSQL 15 sends.

use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use crate::process::{Node, command, free_address, temporary_node};
use crate::wire::{Wire, bind, execute, execute_rows, message, parse, query, startup, sync};

const ROOT: &[u8] = b"user\0root\0database\0cairn\0\0";

/// Parse and Bind of a statement without parameters.
fn portal(text: &str) -> Vec<u8> {
    [parse(text, &[]), bind(&[], &[], &[])].concat()
}

#[test]
fn a_newer_minor_version_is_negotiated_down_to_3_0() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::connect(&node.sql);
    let mut packet = startup(ROOT);
    packet[7] = 2;
    wire.send(&packet);
    assert_eq!(wire.next(), Some((b'v', vec![0, 3, 0, 0, 0, 0, 0, 0])));
    assert!(wire.until_ready().errors.is_empty());
}

/// The SQLSTATE with which a new session is refused.
fn refusal(address: &str) -> String {
    let mut wire = Wire::connect(address);
    wire.send(&startup(ROOT));
    wire.until_ready().state().to_owned()
}

#[test]
fn max_connections_is_shown_and_enforced() {
    let (_folder, node) = temporary_node(&["--max-connections", "2"]);
    let mut sessions = [(); 2].map(|()| Wire::session(&node.sql));
    for text in ["show max_connections", "select setting from pg_settings where name = 'max_connections'"] {
        assert_eq!(sessions[0].query(text).first.as_deref(), Some("2"));
    }
    assert_eq!(refusal(&node.sql), "53300");
}

#[test]
fn errors_of_stale_statements_name_the_routines_that_drivers_look_for() {
    let (_folder, node) = temporary_node(&[]);
    let mut session = Wire::session(&node.sql);
    for text in ["create table jar (id int)", "prepare jars as select * from jar", "alter table jar add lid int"] {
        assert!(session.query(text).errors.is_empty(), "{text}");
    }
    for (text, routine) in [("execute jars", "RevalidateCachedQuery"), ("execute pots", "FetchPreparedStatement")] {
        session.send(&query(text));
        let (_, body) = std::iter::from_fn(|| session.next())
            .find(|(kind, _)| matches!(*kind, b'E' | b'Z'))
            .expect("the node answers");
        assert!(String::from_utf8_lossy(&body).contains(&format!("\0R{routine}\0")), "{text}");
        session.until_ready();
    }
}

#[test]
fn the_last_sessions_are_reserved_for_superusers() {
    let (_folder, node) = temporary_node(&["--max-connections", "5"]);
    let mut root = Wire::session(&node.sql);
    assert_eq!(root.query("show superuser_reserved_connections").first.as_deref(), Some("3"));
    assert!(root.query("create role ann login").errors.is_empty());
    let [mut admitted, mut refused] = [(); 2].map(|()| Wire::connect(&node.sql));
    let ann = startup(b"user\0ann\0database\0cairn\0\0");
    admitted.send(&ann);
    assert!(admitted.until_ready().errors.is_empty());
    refused.send(&ann);
    assert_eq!(refused.until_ready().state(), "53300");
    let _reserved = [(); 3].map(|()| Wire::session(&node.sql));
    assert_eq!(refusal(&node.sql), "53300");
}

#[test]
fn a_node_that_waits_for_its_cluster_says_so() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let [sql, rpc, http, absent] = [(); 4].map(|()| free_address());
    let child = command()
        .args(["start", "--sql-addr", &sql, "--rpc-addr", &rpc, "--http-addr", &http])
        .args(["--expect", "2", "--join", &format!("{rpc},{absent}"), "--data"])
        .arg(folder.path().join("node"))
        .stderr(Stdio::null())
        .spawn()
        .expect("the binary starts");
    let mut node = Node { child, url: String::new(), sql, rpc, http };
    while TcpStream::connect(&node.sql).is_err() {
        assert_eq!(node.child.try_wait().expect("a child can be polled"), None, "the node has ended");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(refusal(&node.sql), "57P03");
}

#[test]
fn client_sockets_have_a_keepalive_timer() {
    let (_folder, node) = temporary_node(&[]);
    let _session = Wire::session(&node.sql);
    let port: u16 = node.sql.rsplit(':').next().and_then(|port| port.parse().ok()).expect("an address has a port");
    let has_timer = || {
        let sockets = std::fs::read_to_string("/proc/net/tcp").expect("Linux lists its sockets");
        sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).any(|columns| {
            // Local address, state (1 is established) and pending timer (2 is keepalive).
            columns[1].ends_with(&format!(":{port:04X}")) && columns[3] == "01" && columns[5].starts_with("02:")
        })
    };
    // The retransmission timer is shown instead until the greeting is acknowledged.
    assert!((0..100).any(|_| {
        std::thread::sleep(Duration::from_millis(50));
        has_timer()
    }));
}

#[test]
fn a_row_limit_suspends_every_statement_that_returns_rows() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key); prepare three as select generate_series(1, 3)");
    let mut fetch = |text: &str, limits: &[u8]| {
        let executes = limits.iter().flat_map(|limit| execute_rows(*limit)).collect();
        wire.exchange(&[portal(text), executes, sync()])
    };
    assert_eq!(
        fetch("insert into t values (1), (2), (3) returning a", &[1, 1, 5, 1]),
        "1 2 D:1 s D:2 s D:3 C:INSERT 0 1 C:INSERT 0 0 Z:I"
    );
    assert_eq!(fetch("insert into t values (4), (5) returning a", &[1]), "1 2 D:4 s Z:I");
    assert_eq!(fetch("insert into t values (6)", &[1]), "1 2 C:INSERT 0 1 Z:I");
    assert_eq!(fetch("select count(*) from t", &[0]), "1 2 D:6 C:SELECT 1 Z:I");
    assert_eq!(fetch("select a from t where a = 2", &[1]), "1 2 D:2 s Z:I");
    assert_eq!(fetch("select a from t where a = 9", &[1]), "1 2 C:SELECT 0 Z:I");
    assert_eq!(fetch("execute three", &[2, 2]), "1 2 D:1 D:2 s D:3 C:SELECT 1 Z:I");
    assert_eq!(fetch("show enable_seqscan", &[1, 1]), "1 2 D:on s C:SHOW Z:I");
}

#[test]
fn a_query_that_fails_while_running_has_been_described() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key); insert into t values (1); set statement_timeout = '1s'");
    assert_eq!(wire.exchange(&[query("select pg_sleep(600)")]), "T E:57014 Z:I");
    wire.query("reset statement_timeout");
    assert_eq!(wire.exchange(&[query("select 1 / (a - 1) from t for update")]), "T E:22012 Z:I");
    assert_eq!(wire.exchange(&[query("insert into t values (1) returning a")]), "E:23505 Z:I");
}

#[test]
fn commands_that_forbid_a_transaction_block_need_no_sync_behind_them() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key, b int)");
    for (text, tag) in [("vacuum", "C:VACUUM"), ("create index concurrently on t (b)", "C:CREATE INDEX")] {
        wire.send(&[portal(text), execute(), message(b'H', &[])].concat());
        assert_eq!([(); 3].map(|()| wire.summary()), ["1", "2", tag]);
        assert_eq!(wire.exchange(&[sync()]), "Z:I");
    }
    let pipeline = [portal("select 1"), execute(), portal("vacuum"), execute(), sync()];
    assert_eq!(wire.exchange(&pipeline), "1 2 D:1 C:SELECT 1 1 2 E:25001 Z:I");
    assert_eq!(wire.exchange(&[query("vacuum; select 1")]), "E:25001 Z:I");
}

#[test]
fn a_branch_from_the_past_does_not_wait_for_sync_with_its_jobs() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (at date) with (ttl_column = at, ttl = '0'); set client_min_messages = error");
    let at = wire.query("select pg_current_wal_lsn() - '0/0'").first.expect("a timestamp");
    let create = |name: &str| portal(&format!("create database {name} template cairn as of system time {at}"));
    wire.send(&[create("past"), execute(), message(b'H', &[])].concat());
    assert_eq!([(); 3].map(|()| wire.summary()), ["1", "2", "C:CREATE DATABASE"]);
    let pipeline = [portal("select 1"), execute(), create("other"), execute(), sync()];
    assert_eq!(wire.exchange(&pipeline), "1 2 D:1 C:SELECT 1 1 2 E:25001 Z:I");
    assert_eq!(wire.query("select count(*) from pg_database where datname = 'past'").first.as_deref(), Some("1"));
}

#[test]
fn transaction_modes_apply_to_the_rest_of_a_pipeline() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key); set client_min_messages = error");
    let mut pipeline = |first, second| wire.exchange(&[portal(first), execute(), portal(second), execute(), sync()]);
    let (insert, set_level) = ("insert into t values (1)", "set transaction isolation level repeatable read");
    for read_only in ["set transaction read only", "set local transaction_read_only = on"] {
        assert_eq!(pipeline(read_only, insert), "1 2 C:SET 1 2 E:25006 Z:I");
    }
    assert_eq!(pipeline(set_level, "show transaction_isolation"), "1 2 C:SET 1 2 D:repeatable read C:SHOW Z:I");
    assert_eq!(pipeline(insert, set_level), "1 2 C:INSERT 0 1 1 2 E:25001 Z:I");
    assert_eq!(pipeline(insert, "select count(*) from t"), "1 2 C:INSERT 0 1 1 2 D:1 C:SELECT 1 Z:I");
}

#[test]
fn a_portal_ends_with_its_transaction_even_if_no_statement_has_begun_one() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("set client_min_messages = error");
    let bind_named = || [parse("select 1", &[]), message(b'B', b"named\0\0\0\0\0\0\0\0")].concat();
    let execute_named = || message(b'E', b"named\0\0\0\0\0");
    for tag in ["COMMIT", "ROLLBACK"] {
        let pipeline = [bind_named(), portal(tag), execute(), execute_named(), sync()];
        assert_eq!(wire.exchange(&pipeline), format!("1 2 1 2 C:{tag} E:34000 Z:I"));
    }
    assert_eq!(wire.exchange(&[bind_named(), query("")]), "1 2 I Z:I");
    assert_eq!(wire.exchange(&[execute_named(), sync()]), "E:34000 Z:I");
}

#[test]
fn a_malformed_message_fails_its_transaction_and_not_the_session() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    assert_eq!(wire.exchange(&[message(b'S', b"more")]), "E:08P01 Z:I");
    let skipped = [parse("selec", &[]), message(b'E', &[0]), message(b'Q', b"\xff\0"), sync()];
    assert_eq!(wire.exchange(&skipped), "E:42601 Z:I");
    wire.query("begin");
    assert_eq!(wire.exchange(&[message(b'Q', b"select 1")]), "E:08P01 Z:E");
    wire.query("rollback; begin");
    assert_eq!(wire.exchange(&[message(b'F', &[0; 10])]), "E:42883 Z:E");
}

#[test]
fn sync_closes_the_portals_of_its_transaction() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    let named = [parse("select 1", &[]), message(b'B', b"p\0\0\0\0\0\0\0\0"), sync()];
    assert_eq!(wire.exchange(&named), "1 2 Z:I");
    assert_eq!(wire.exchange(&named), "1 2 Z:I");
}

#[test]
fn a_statement_is_stale_once_a_column_of_its_result_has_another_name() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int primary key, b int); insert into t values (1, 2)");
    for (text, change) in [("select * from t", "drop b, add c int"), ("select * from t where a = 1", "rename c to d")] {
        assert_eq!(wire.exchange(&[parse(text, &[]), sync()]), "1 Z:I");
        assert!(Wire::session(&node.sql).query(&format!("alter table t {change}")).errors.is_empty());
        wire.send(&[bind(&[], &[], &[]), execute(), sync()].concat());
        assert_eq!(wire.until_ready().state(), "0A000", "{change}");
    }
}

#[test]
fn the_unnamed_statement_lasts_until_the_next_parse_of_it() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    let run = [bind(&[], &[], &[]), execute(), sync()];
    assert_eq!(wire.exchange(&[portal("deallocate all"), execute(), sync()]), "1 2 C:DEALLOCATE ALL Z:I");
    assert_eq!(wire.exchange(&run), "2 C:DEALLOCATE ALL Z:I");
    assert_eq!(wire.exchange(&[parse("select 1", &[]), parse("selec", &[]), sync()]), "1 E:42601 Z:I");
    assert_eq!(wire.exchange(&run), "E:26000 Z:I");
}

#[test]
fn time_literals_have_the_meaning_that_they_had_at_parse() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    let parse_as = |name: &str, text: &str| message(b'P', format!("{name}\0{text}\0\0\0").as_bytes());
    let run = |name: &str| [message(b'B', format!("\0{name}\0\0\0\0\0\0\0").as_bytes()), execute()].concat();
    wire.exchange(&[parse_as("dmy", "set datestyle = dmy"), parse_as("mdy", "set datestyle = mdy"), sync()]);
    let mut day = |messages: &[Vec<u8>]| {
        let summaries = wire.exchange(&[messages.concat(), sync()]);
        summaries.rsplit(' ').find_map(|summary| summary.strip_prefix("D:")).expect("a row").to_owned()
    };
    let text = "select date '01/02/2020'";
    // An unnamed statement that runs at once is shared, so it must not keep the settings of an earlier Parse.
    assert_eq!(day(&[parse_as("", text), run("")]), "2020-01-02");
    assert_eq!(day(&[run("dmy"), parse_as("", text), run("")]), "2020-02-01");
    // Any other statement keeps its own settings.
    assert_eq!(day(&[parse_as("", text), parse_as("other", ""), run("mdy"), run("")]), "2020-02-01");
    assert_eq!(day(&[parse_as("day", text), run("day"), run("dmy"), run("day")]), "2020-01-02");
    // So does the shared statement when it is bound again.
    assert_eq!(day(&[parse_as("", text), run(""), run("mdy"), run("")]), "2020-02-01");
    assert_eq!(day(&[run("")]), "2020-02-01");
}

#[test]
fn a_commit_that_fails_at_sync_restores_the_client_encoding() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table t (a int unique deferrable initially deferred)");
    let (set, insert) = (portal("set client_encoding = latin1"), portal("insert into t values (1), (1)"));
    wire.send(&[set, execute(), insert, execute(), message(b'H', &[]), sync()].concat());
    assert_eq!(wire.until_ready().state(), "23505");
    assert_eq!(wire.query("select length('é')").first.as_deref(), Some("1"));
}

#[test]
fn the_notices_of_a_failed_execute_precede_its_error() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    let failing = portal("do $$ begin raise notice 'first'; raise 'second'; end $$");
    assert_eq!(wire.exchange(&[failing, execute(), sync()]), "1 2 N E:P0001 Z:I");
}

#[test]
fn a_binary_cursor_sends_binary_rows_unless_bind_chooses_the_format() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("begin; declare c binary cursor for select 1094861636 from generate_series(1, 2)");
    assert_eq!(wire.exchange(&[query("fetch c; select 1")]), "T D:ABCD C:FETCH 1 T D:1 C:SELECT 1 Z:T");
    assert_eq!(wire.exchange(&[portal("fetch c"), execute(), sync()]), "1 2 D:1094861636 C:FETCH 1 Z:T");
}

#[test]
fn a_cursor_does_not_inherit_the_formats_of_a_closed_portal() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("begin");
    let binary = message(b'B', b"c\0\0\0\0\0\0\0\x01\0\x01");
    assert_eq!(wire.exchange(&[parse("select 1", &[]), binary, sync()]), "1 2 Z:T");
    wire.query("close c; declare c cursor for select 1094861636");
    assert_eq!(wire.exchange(&[message(b'E', b"c\0\0\0\0\0"), sync()]), "D:1094861636 C:SELECT 1 Z:T");
}

#[test]
fn each_portal_has_its_own_formats() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("begin");
    let (describe, named) = (message(b'D', b"P\0"), message(b'B', b"c\0\0\0\0\0\0\0\x01\0\x01"));
    assert_eq!(wire.exchange(&[parse("select 1094861636", &[]), named, sync()]), "1 2 Z:T");
    // The plan keeps its description for the text format, which must not serve the binary one.
    for (format, row) in [(0, "1094861636"), (1, "ABCD"), (0, "1094861636")] {
        wire.send(&[bind(&[], &[], &[format]), describe.clone(), sync()].concat());
        let (_, description) = std::iter::from_fn(|| wire.next()).find(|(kind, _)| *kind == b'T').unwrap();
        assert!(description.ends_with(&format.to_be_bytes()));
        wire.until_ready();
        assert_eq!(wire.exchange(&[execute(), sync()]), format!("D:{row} C:SELECT 1 Z:T"));
    }
    assert_eq!(wire.exchange(&[message(b'E', b"c\0\0\0\0\0"), sync()]), "D:ABCD C:SELECT 1 Z:T");
    assert_eq!(wire.exchange(&[bind(&[], &[], &[1, 1]), sync()]), "E:08P01 Z:E");
}

#[test]
fn the_name_of_a_statement_is_truncated_like_an_identifier() {
    let (_folder, node) = temporary_node(&[]);
    let (mut wire, name) = (Wire::session(&node.sql), "s".repeat(70));
    let prepare = message(b'P', format!("{name}\0select 1\0\0\0").as_bytes());
    let bound = message(b'B', format!("\0{name}x\0\0\0\0\0\0\0").as_bytes());
    assert_eq!(wire.exchange(&[prepare, bound, execute(), sync()]), "1 2 D:1 C:SELECT 1 Z:I");
    assert_eq!(wire.query(&format!("deallocate {name}")).state(), "");
}

#[test]
fn a_refcursor_can_be_bound_in_the_binary_format() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    let bound = [parse("select $1::refcursor", &[]), bind(&[1], &[Some(&b"c"[..])], &[1]), execute(), sync()];
    assert_eq!(wire.exchange(&bound), "1 2 D:c C:SELECT 1 Z:I");
}

#[test]
fn a_startup_parameter_overrides_the_same_setting_in_options() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::connect(&node.sql);
    wire.send(&startup(b"user\0root\0database\0cairn\0search_path\0a\0options\0-c search_path=b\0\0"));
    assert!(wire.until_ready().errors.is_empty());
    assert_eq!(wire.query("show search_path").first.as_deref(), Some("a"));
}

#[test]
fn execute_refuses_a_utility_statement_that_parse_has_prepared() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    assert_eq!(wire.exchange(&[message(b'P', b"s\0show work_mem\0\0\0"), sync()]), "1 Z:I");
    assert_eq!(wire.query("execute s").state(), "0A000");
}

#[test]
fn a_statement_finishes_after_the_end_of_the_input() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.send(&query("select 1 from pg_sleep(0.2)"));
    wire.finish();
    assert_eq!(wire.exchange(&[]), "T D:1 C:SELECT 1 Z:I");
}

#[test]
fn an_abandoned_commit_ends_the_session_before_the_next_sync() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    let created = wire.query(
        "create table t (a int primary key);
         create function slow() returns trigger language plpgsql as 'begin perform pg_sleep(100000); return null; end';
         create constraint trigger slow after insert on t initially deferred for each row execute function slow()",
    );
    assert_eq!(created.state(), "");
    // The Flush leaves the commit to the Sync.
    let insert = [parse("insert into t values (1)", &[]), bind(&[], &[], &[]), execute(), message(b'H', &[])];
    wire.send(&[insert.concat(), sync(), sync()].concat());
    wire.finish();
    assert_eq!(wire.exchange(&[]), "1 2 C:INSERT 0 1 E:08006 closed");
    assert_eq!(Wire::session(&node.sql).query("table t").rows, 0);
}

#[test]
fn an_abandoned_statement_releases_its_locks() {
    let (_folder, node) = temporary_node(&[]);
    let mut abandoned = Wire::session(&node.sql);
    abandoned.query("create table t (a int primary key); insert into t values (1)");
    assert_eq!(abandoned.query("begin; delete from t returning a").rows, 1);
    abandoned.send(&query("select pg_sleep(100000)"));
    drop(abandoned);
    assert_eq!(Wire::session(&node.sql).query("delete from t returning a").rows, 1);
}

#[test]
fn a_cancel_request_reaches_a_session_of_another_node() {
    let (_first_folder, first) = temporary_node(&[]);
    let (_second_folder, second) = temporary_node(&["--join", &first.rpc]);
    let mut wire = Wire::session(&first.sql);
    let cancel = |request: &[u8]| {
        let mut other = Wire::connect(&second.sql);
        other.send(request);
        assert_eq!(other.summary(), "closed");
    };
    wire.send(&query("select pg_sleep(100000)"));
    let mut wrong_key = wire.cancel_request();
    wrong_key[15] ^= 1;
    for _ in 0..5 {
        cancel(&wrong_key);
        assert!(!wire.has_answer(Duration::from_millis(50)));
    }
    // A request that arrives before the statement has begun has no effect.
    let is_cancelled = (0..100).any(|_| {
        cancel(&wire.cancel_request());
        wire.has_answer(Duration::from_millis(200))
    });
    assert!(is_cancelled);
    assert_eq!(wire.until_ready().state(), "57014");
}

#[test]
fn copy_uses_only_files_below_the_external_directory_and_needs_a_privilege() {
    let files = tempfile::tempdir().unwrap();
    let (_folder, node) = temporary_node(&["--external-dir", files.path().to_str().unwrap()]);
    let mut session = Wire::session(&node.sql);
    let mut fails_with = |text: &str, states: &[&str]| {
        let raised: Vec<String> = session.query(text).errors.into_iter().map(|(state, _)| state).collect();
        assert_eq!(raised, states, "{text}");
    };
    fails_with("create table jar (id int, lid text); create role cook; grant all on jar to cook", &[]);
    fails_with("copy (select n, repeat('x', 999) from generate_series(1, 3000) n) to 'jars' csv", &[]);
    fails_with("do $$ begin copy jar from 'jars' csv; end $$", &[]);
    fails_with("copy (select sum(id), sum(length(lid)) from jar) to 'sums'", &[]);
    fails_with("copy missing to 'sums'", &["42P01"]);
    fails_with("copy jar from 'missing'", &["58P01"]);
    fails_with("copy jar to '../jars'", &["42501"]);
    fails_with("set role cook", &[]);
    fails_with("copy jar from 'jars' csv", &["42501"]);
    fails_with("copy jar to 'sums'", &["42501"]);
    assert_eq!(std::fs::read_to_string(files.path().join("sums")).unwrap(), "4501500\t2997000\n");
}

#[test]
fn copy_ignores_the_sync_after_its_execute_and_commits_at_the_next() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("create table jar (id int)");
    let copy = [portal("copy jar from stdin"), execute(), sync(), message(b'd', b"1\n"), message(b'c', b"")].concat();
    let failed = wire.exchange(&[copy.clone(), parse("select missing", &[]), sync()]);
    assert_eq!(failed, "1 2 G C:COPY 1 E:42703 Z:I");
    let insert = [portal("insert into jar values (2)"), execute()].concat();
    let failed = wire.exchange(&[copy.clone(), insert, parse("select missing", &[]), sync()]);
    assert_eq!(failed, "1 2 G C:COPY 1 1 2 C:INSERT 0 1 E:42703 Z:I");
    assert_eq!(wire.query("select count(*) from jar").first.as_deref(), Some("0"));
    assert_eq!(wire.exchange(&[copy, sync()]), "1 2 G C:COPY 1 Z:I");
    assert_eq!(wire.query("select count(*) from jar").first.as_deref(), Some("1"));
}

#[test]
fn sql_and_execute_messages_take_turns_on_a_portal() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::session(&node.sql);
    wire.query("begin");
    wire.exchange(&[parse("select generate_series(1, 9)", &[]), message(b'B', b"p\0\0\0\0\0\0\0\0"), sync()]);
    assert_eq!(wire.exchange(&[query("move 2 from p")]), "C:MOVE 2 Z:T");
    assert_eq!(wire.exchange(&[message(b'E', b"p\0\0\0\0\x02"), sync()]), "D:3 D:4 s Z:T");
    assert_eq!(wire.query("fetch absolute 7 from p").first.as_deref(), Some("7"));
    let listed = wire.exchange(&[portal("select count(*) from pg_prepared_statements"), execute(), sync()]);
    assert_eq!(listed, "1 2 D:0 C:SELECT 1 Z:T");
}

#[test]
fn only_a_conflict_at_serializable_suggests_read_committed() {
    let (_folder, node) = temporary_node(&[]);
    let (mut late, mut early) = (Wire::session(&node.sql), Wire::session(&node.sql));
    early.query("create table jar (id int primary key, beans int); insert into jar values (1, 0)");
    for (level, suggests) in [("serializable", true), ("repeatable read", false)] {
        late.query(&format!("begin isolation level {level}; select * from jar"));
        early.query("update jar set beans = beans + 1");
        late.send(&query("update jar set beans = 0; commit"));
        let (_, body) = std::iter::from_fn(|| late.next()).find(|(kind, _)| matches!(*kind, b'E' | b'Z')).unwrap();
        let fields = String::from_utf8_lossy(&body);
        assert!(fields.contains("C40001"), "{fields}");
        assert_eq!(fields.contains("ALTER DATABASE cairn SET default_transaction_isolation"), suggests, "{fields}");
        late.until_ready();
        late.query("rollback");
    }
}
