//! What a replication slot sends, in which order, and at which positions.

use crate::process::operator::Operator;
use crate::process::{Node, psql};
use crate::wire::Wire;

/// A node whose tables are all published, with a slot for each plugin under the plugin's name.
struct Source(Operator);

impl Source {
    fn new(schema: &str) -> Source {
        let source = Source(Operator::new());
        source.run(&format!("{schema}; CREATE PUBLICATION everything FOR ALL TABLES"));
        source.run("SELECT pg_create_logical_replication_slot(it, it) FROM unnest('{pgoutput,wal2json}'::name[]) it");
        source
    }

    fn run(&self, sql: &str) -> String {
        psql(&self.0.node.url, sql).trim_end().to_owned()
    }

    /// Runs a transaction, and compares its changes: the action, the table, the old identity and the new row.
    #[track_caller]
    fn check(&self, sql: &str, expected: &str) {
        self.run(sql);
        let sent = self.run(
            "SELECT concat_ws(' ', j ->> 'action', j ->> 'table', j ->> 'content',
                nullif(jsonb_path_query_array(j, '$.identity.value'), '[]'),
                nullif(jsonb_path_query_array(j, '$.columns.value'), '[]'))
             FROM (SELECT data::jsonb AS j FROM pg_logical_slot_get_changes('wal2json', NULL, NULL,
                'format-version', '2', 'include-transaction', 'off')) changes",
        );
        assert_eq!(sent.replace('\n', "; "), expected, "{sql}");
    }

    /// The kinds of the messages that `pgoutput` has for a publication.
    fn kinds(&self, publication: &str) -> String {
        self.run(&format!("SELECT chr(get_byte(data, 0)) FROM {}", peek(publication))).replace('\n', "")
    }
}

fn peek(publication: &str) -> String {
    let options = format!("'proto_version', '1', 'publication_names', '{publication}', 'messages', 'on'");
    format!("pg_logical_slot_peek_binary_changes('pgoutput', NULL, NULL, {options})")
}

#[test]
fn lsns_increase_and_only_a_commit_confirms_its_transaction() {
    let source = Source::new("CREATE TABLE t (id int PRIMARY KEY, note text)");
    // A schema change takes the timestamps ahead of the clock, so that the next ones are as close as they can be.
    source.run(
        "DO $$ BEGIN CREATE TABLE other (); COMMIT; INSERT INTO t VALUES (0, repeat('x', 3000)); COMMIT;
         INSERT INTO t SELECT generate_series(1, 10000); COMMIT; DELETE FROM t WHERE id = 1; END $$",
    );
    let list =
        format!("SELECT lsn - '0/0', length(data) FROM {} WHERE get_byte(data, 0) <> ascii('R')", peek("everything"));
    let parse = |line: &str| line.split('|').map(|number| number.parse().unwrap()).collect::<Vec<u64>>();
    let read = || source.run(&list).lines().map(parse).collect::<Vec<_>>();
    let all = read();
    assert!(all.len() == 10_008 && all.is_sorted_by(|a, b| a[0] < b[0]));
    for (acknowledged, first_left) in [(1, 0), (2, 3), (10_003, 3), (10_004, 10_005), (10_005, 10_005)] {
        let end: u64 = all[acknowledged].iter().sum();
        source.run(&format!("SELECT pg_replication_slot_advance('pgoutput', '0/0'::pg_lsn + {end})"));
        assert!(read() == all[first_left..], "after message {acknowledged}");
    }
}

#[test]
fn many_point_updates_are_numbered_above_every_earlier_commit() {
    let source =
        Source::new("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(0, 200), 0");
    let mut writer = Wire::session(&source.0.node.sql);
    let mut ask = |sql: &str| {
        let replies = writer.query(sql);
        assert!(replies.errors.is_empty(), "{sql}: {replies:?}");
        replies.first.unwrap_or_default()
    };
    ask("BEGIN");
    for id in 1..=200 {
        ask(&format!("UPDATE t SET n = n + 1 WHERE id = {id}"));
    }
    source.run("DELETE FROM t WHERE id = 0");
    ask("COMMIT");
    assert_eq!(ask("SELECT uses > 190 FROM cairn.fast_paths WHERE name = 'compiled statement'"), "t");
    let by_lsn = source.run(&format!("SELECT chr(get_byte(data, 0)) FROM {} ORDER BY lsn", peek("everything")));
    assert_eq!(by_lsn.replace(['\n', 'R'], ""), format!("BDCB{}C", "U".repeat(200)));
}

#[test]
fn updates_stay_updates_unless_they_form_a_cycle() {
    let source = Source::new(
        "CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2);
         CREATE TABLE flag (id int PRIMARY KEY, is_on bool); CREATE UNIQUE INDEX ON flag ((1)) WHERE is_on;
         INSERT INTO flag VALUES (1, false), (2, true); CREATE PUBLICATION ids FOR TABLE t (id)",
    );
    source.check("UPDATE t SET n = 3 - n", "D t [1]; U t [2] [2, 1]; I t [1, 2]");
    assert_eq!(source.kinds("ids"), "BRUUC");
    source.check("UPDATE t SET n = n - 1", "U t [2] [2, 0]; U t [1] [1, 1]");
    source.check("UPDATE t SET id = -id; UPDATE t SET id = 1 - id", "U t [2] [3, 0]; U t [1] [2, 1]");
    source.check("DELETE FROM t WHERE id = 3; UPDATE t SET id = 3", "D t [3]; U t [2] [3, 1]");
    source.check("UPDATE t SET id = 4; DELETE FROM t", "D t [3]");
    source.check("UPDATE flag SET is_on = NOT is_on", "U flag [2] [2, false]; U flag [1] [1, true]");
}

#[test]
fn a_swap_goes_through_its_temporary_value() {
    let source = Source::new(
        "CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE); INSERT INTO t SELECT n, n FROM generate_series(1, 4) n",
    );
    let moves = |moves: &[(u32, u32)]| {
        moves.iter().map(|(id, n)| format!("UPDATE t SET n = {n} WHERE id = {id}")).collect::<Vec<_>>().join("; ")
    };
    source.check(
        &moves(&[(1, 0), (4, 1), (1, 4), (3, 0), (2, 3), (3, 2)]),
        "U t [1] [1, 0]; U t [4] [4, 1]; U t [1] [1, 4]; U t [3] [3, 0]; U t [2] [2, 3]; U t [3] [3, 2]",
    );
    // Row 4 only lends its value, so a consumer never sees it free.
    source.check(
        &moves(&[(4, 0), (1, 1), (2, 4), (1, 3), (4, 1)]),
        "D t [1]; U t [2] [2, 4]; I t [1, 3]; U t [4] [4, 1]",
    );
}

#[test]
fn only_rows_that_overlap_wait_for_each_other() {
    let source = Source::new(
        "CREATE EXTENSION btree_gist;
         CREATE TABLE t (id int PRIMARY KEY, room int, day int, EXCLUDE USING gist (int4range(day, day + 2) WITH &&, room WITH =));
         INSERT INTO t VALUES (1, 1, 1), (2, 1, 3), (3, 2, 1)",
    );
    source.check("UPDATE t SET day = day + 10", "U t [1] [1, 1, 11]; U t [2] [2, 1, 13]; U t [3] [3, 2, 11]");
    source.check(
        "UPDATE t SET day = 14 WHERE id = 2; UPDATE t SET day = 12 WHERE id = 1",
        "U t [2] [2, 1, 14]; U t [1] [1, 1, 12]",
    );
    source.check(
        "UPDATE t SET day = -day WHERE room = 1; UPDATE t SET day = 26 + day WHERE room = 1",
        "D t [1]; U t [2] [2, 1, 12]; I t [1, 1, 14]",
    );
}

#[test]
fn a_parent_exists_while_a_child_references_it() {
    let source = Source::new(
        "CREATE TABLE child (id int PRIMARY KEY, parent bigint);
         CREATE TABLE tree (id int PRIMARY KEY, up int REFERENCES tree); ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES tree",
    );
    source.check(
        "INSERT INTO tree VALUES (2, NULL), (1, 2), (3, 1); INSERT INTO child VALUES (1, 3)",
        "I tree [2, null]; I tree [1, 2]; I tree [3, 1]; I child [1, 3]",
    );
    source.check(
        "INSERT INTO tree VALUES (4, 1); UPDATE child SET parent = 4; DELETE FROM tree WHERE id = 3",
        "I tree [4, 1]; U child [1] [1, 4]; D tree [3]",
    );
    source.check("DELETE FROM child; DELETE FROM tree", "D child [1]; D tree [4]; D tree [1]; D tree [2]");
    source.check("INSERT INTO tree VALUES (1, 2), (2, 1)", "I tree [1, 2]; I tree [2, 1]");
}

#[test]
fn the_events_of_an_outbox_arrive_in_order() {
    let source = Source::new("CREATE TABLE outbox (id int PRIMARY KEY)");
    let emit = |content: &str| format!("SELECT pg_logical_emit_message(true, 'p', '{content}')");
    let [z, undone, a] = ["z", "undone", "a"].map(emit);
    source.check(&format!("BEGIN; {z}; SAVEPOINT s; {undone}; ROLLBACK TO s; {a}; COMMIT"), "M z; M a");
    source.check(&format!("BEGIN; {undone}; SELECT pg_logical_emit_message(false, 'p', 'now'); ROLLBACK"), "M now");
    assert_eq!(source.kinds("everything"), "BMMCM");
    source.check(
        &format!("INSERT INTO outbox VALUES (9); {a}; INSERT INTO outbox VALUES (1); DELETE FROM outbox"),
        "I outbox [9]; D outbox [9]; M a; I outbox [1]; D outbox [1]",
    );
    source.check(
        "INSERT INTO outbox VALUES (1); DELETE FROM outbox; INSERT INTO outbox VALUES (1)",
        "I outbox [1]; D outbox [1]; I outbox [1]",
    );
}

#[test]
fn a_rewrite_sends_only_what_has_changed() {
    let source =
        Source::new("CREATE TABLE t (n int); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1), (1), (2)");
    source.check("ALTER TABLE t ALTER n TYPE bigint USING n * n", "U t [2] [4]");
    source.check("DELETE FROM t WHERE n = 4; ALTER TABLE t ADD id serial PRIMARY KEY", "D t [4]");
    source.check("ALTER TABLE t ALTER id TYPE bigint USING id + 10", "U t [1, 1] [1, 11]; U t [1, 2] [1, 12]");
    source.check("ALTER TABLE t ALTER id DROP DEFAULT, ALTER id TYPE uuid USING gen_random_uuid()", "");
    source.check("ALTER TABLE t DROP id; INSERT INTO t VALUES (5)", "I t [5]");
    source.check("ALTER TABLE t ADD r float DEFAULT random()", "");
    source.check("ALTER TABLE t DROP r, ALTER n TYPE numeric; UPDATE t SET n = 5.5 WHERE n = 5", "U t [5] [5.5]");
    source.check("TRUNCATE t", "T t");
    source.check("ALTER TABLE t ADD id int PRIMARY KEY; INSERT INTO t VALUES (1, 1)", "I t [1, 1]");
    source.check("ALTER TABLE t ALTER id TYPE bigint USING -id, ALTER n TYPE int USING -n", "U t [1, 1] [-1, -1]");
    let new_key =
        "ALTER TABLE t ADD k int; UPDATE t SET k = 7; ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (k)";
    source.check(new_key, "U t [-1, -1, null] [-1, -1, 7]");
}

#[test]
fn writes_to_the_columns_that_are_added_around_a_rewrite_are_sent() {
    let source = Source::new(
        "CREATE TABLE t (n int); ALTER TABLE t REPLICA IDENTITY FULL; CREATE TABLE u (k int PRIMARY KEY, n int);
         INSERT INTO t VALUES (1), (2); INSERT INTO u VALUES (1, 1)",
    );
    source
        .check("ALTER TABLE t ADD a int, ALTER n TYPE bigint; UPDATE t SET a = 7 WHERE n = 1", "U t [1, null] [1, 7]");
    source.check(
        "ALTER TABLE t DROP a, ADD b int DEFAULT 5, ALTER n TYPE int; UPDATE t SET n = 3, b = 6 WHERE n = 2",
        "U t [2, 5] [3, 6]",
    );
    source.check(
        "ALTER TABLE t ADD id serial PRIMARY KEY, ADD c int; UPDATE t SET c = 8 WHERE n = 1",
        "U t [1, 5, 1, null] [1, 5, 1, 8]",
    );
    source.check(
        "ALTER TABLE u ADD b int DEFAULT 5; UPDATE u SET b = NULL; ALTER TABLE u ALTER n TYPE bigint",
        "U u [1] [1, 1, null]",
    );
    source.check("DELETE FROM u; ALTER TABLE u SET UNLOGGED", "D u [1]");
    source.check("INSERT INTO u VALUES (2)", "");
}

#[test]
fn rows_that_are_cleaned_up_for_a_new_type_are_sent() {
    let source = Source::new("CREATE TABLE t ()");
    let (keyless, indexed) =
        (("v text, n int", "FULL"), ("v text NOT NULL UNIQUE, n int PRIMARY KEY", "USING INDEX t_v_key"));
    let [by_v, by_n] = ["v text PRIMARY KEY, n int", "v text, n int PRIMARY KEY"].map(|columns| (columns, "DEFAULT"));
    let (delete, clear) = ("DELETE FROM t WHERE v <> '2'", "UPDATE t SET v = NULL WHERE v <> '2'");
    for ((columns, identity), row, clean_up, expected) in [
        (keyless, "'-', 2", delete, r#"D t ["-", 2]"#),
        (keyless, "'-', 2", clear, r#"U t ["-", 2] [null, 2]"#),
        (by_v, "'-', 2", delete, r#"D t ["-"]"#),
        (by_v, "'01', 2", delete, r#"D t ["01"]"#),
        (by_n, "'-', 1", clear, "U t [1] [null, 1]"),
        (indexed, "'-', 1", delete, r#"D t ["-"]"#),
    ] {
        source.run(&format!(
            "DROP TABLE t; CREATE TABLE t ({columns}); ALTER TABLE t REPLICA IDENTITY {identity};
             INSERT INTO t VALUES ({row}), ('2', 2)"
        ));
        source.run("SELECT pg_replication_slot_advance('wal2json', pg_current_wal_lsn())");
        source.check(&format!("{clean_up}; ALTER TABLE t ALTER v TYPE int USING v::int"), expected);
    }
}

#[test]
fn a_replica_identity_for_one_transaction_is_enough() {
    let source = Source::new("CREATE TABLE t (n int); INSERT INTO t VALUES (1), (2), (2)");
    let identity = "ALTER TABLE t REPLICA IDENTITY";
    source.check(
        &format!("{identity} FULL; DELETE FROM t WHERE n = 1; {identity} DEFAULT; INSERT INTO t VALUES (3)"),
        "D t [1]; I t [3]",
    );
    assert_eq!(source.kinds("everything"), "BRDRIC");
    source.check("ALTER TABLE t ADD id serial PRIMARY KEY; DELETE FROM t WHERE id = 2", "D t [2]");
}

#[test]
fn a_snapshot_knows_the_transactions_of_other_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let first = Node::start(&folder.path().join("first"), &[]);
    let second = Node::start(&folder.path().join("second"), &["--join", &first.rpc]);
    let (mut writer, mut reader) = (Wire::session(&first.sql), Wire::session(&second.sql));
    let ask = |wire: &mut Wire, sql: &str| {
        let replies = wire.query(sql);
        assert!(replies.errors.is_empty(), "{sql}: {replies:?}");
        replies.first.unwrap_or_default()
    };
    ask(&mut writer, "CREATE TABLE t (writer xid8)");
    let id = ask(&mut writer, "BEGIN; INSERT INTO t VALUES (pg_current_xact_id()) RETURNING writer");
    let seen = format!(
        "SELECT concat(pg_visible_in_snapshot('{id}', pg_current_snapshot()), {id} < txid_snapshot_xmin(txid_current_snapshot()),
            (SELECT count(*) FROM t))"
    );
    assert_eq!(ask(&mut reader, &seen), "ff0");
    ask(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t");
    ask(&mut writer, "COMMIT");
    assert_eq!(ask(&mut reader, &seen), "ff0");
    ask(&mut reader, "COMMIT");
    assert_eq!(ask(&mut reader, &seen), "tt1");
    let system = ask(&mut reader, "SELECT system_identifier FROM pg_control_system()").parse::<i64>().unwrap();
    let identified = psql(&format!("{}?replication=database", first.url), "IDENTIFY_SYSTEM");
    assert!(identified.starts_with(&format!("{}|", system.cast_unsigned())), "{identified}");
}

#[test]
#[ignore = "it outlasts the shortest retention, which is a minute"]
fn a_slot_is_lost_only_if_changes_wait_for_it() {
    let source =
        Source::new("CREATE TABLE quiet (n int); CREATE TABLE busy (n int); CREATE PUBLICATION quiet FOR TABLE quiet");
    source.run("ALTER SYSTEM SET cairn.change_stream_retention = '1min'");
    let confirmed = source.run("SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE plugin = 'pgoutput'");
    assert_eq!(source.kinds("quiet"), "");
    source.run("INSERT INTO busy VALUES (1)");
    let lost = "SELECT slot_name FROM pg_replication_slots WHERE wal_status = 'lost'";
    crate::subscription::wait_for(&source.0.node.url, lost, "wal2json\n");
    source.run("INSERT INTO quiet VALUES (1)");
    source.run(&format!("SELECT pg_replication_slot_advance('pgoutput', '{confirmed}')"));
    assert_eq!(source.kinds("quiet"), "BRIC");
}

#[test]
#[ignore = "it outlasts the shortest retention, which is a minute"]
fn an_unread_slot_waits_at_a_change_that_any_publication_sends() {
    let source = Source::new(
        "CREATE TABLE root (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE t PARTITION OF root DEFAULT;
         CREATE PUBLICATION filtered FOR TABLE root WHERE (id > 10) WITH (publish_via_partition_root)",
    );
    source.run("ALTER SYSTEM SET cairn.change_stream_retention = '1min'");
    source.run("INSERT INTO t VALUES (1)");
    let status = "SELECT wal_status FROM pg_replication_slots WHERE plugin = 'pgoutput'";
    crate::subscription::wait_for(&source.0.node.url, status, "lost\n");
}

#[test]
fn a_slot_has_the_option_failover_and_a_message_the_argument_flush() {
    let source = Source::new("CREATE TABLE t (n int)");
    let command = |text: &str| format!("PGOPTIONS='-c server_version=18' psql -XAt replication=database -c \"{text}\"");
    let with_failover =
        command("SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots WHERE failover");
    source.0.prints(&command("CREATE_REPLICATION_SLOT a LOGICAL pgoutput (FAILOVER, SNAPSHOT 'nothing')"), "a|");
    source.0.prints(&command("CREATE_REPLICATION_SLOT b LOGICAL pgoutput (FAILOVER false)"), "b|");
    source.run("SELECT pg_create_logical_replication_slot('c', 'pgoutput', failover => true)");
    source.run("SELECT pg_create_logical_replication_slot('d', 'pgoutput', false, false, true)");
    assert_eq!(source.0.shell(&with_failover).unwrap(), "a c d\n");
    source.0.shell(&command("ALTER_REPLICATION_SLOT a (FAILOVER false, TWO_PHASE false)")).unwrap();
    source.0.shell(&command("ALTER_REPLICATION_SLOT b (FAILOVER true)")).unwrap();
    assert_eq!(source.0.shell(&with_failover).unwrap(), "b c d\n");
    for (text, error) in [
        ("CREATE_REPLICATION_SLOT e TEMPORARY LOGICAL pgoutput (FAILOVER)", "cannot enable failover for a temporary"),
        ("ALTER_REPLICATION_SLOT e (FAILOVER)", "does not exist"),
        ("ALTER_REPLICATION_SLOT a (FAILOVER, FAILOVER)", "redundant"),
        ("ALTER_REPLICATION_SLOT a (TWO_PHASE)", "two-phase decoding"),
        ("ALTER_REPLICATION_SLOT a", "syntax error"),
    ] {
        source.0.fails_with(&command(text), error);
    }
    source.check("SELECT pg_logical_emit_message(false, 'p', 'one', true)", "M one");
    source.check("SELECT pg_logical_emit_message(true, 'p', 'two', flush => false)", "M two");
}

#[test]
fn wal2json_prints_what_the_original_does() {
    let script = include_str!("decoding/wal2json.sql");
    let printed = Operator::new().shell(&format!("psql -XAtq -v ON_ERROR_STOP=1 <<'END'\n{script}END")).unwrap();
    assert_eq!(printed.trim_end(), include_str!("decoding/wal2json.out").trim_end());
}

#[test]
fn large_values_are_sent_in_old_and_new_rows() {
    let source =
        Source::new("CREATE TABLE t (id int PRIMARY KEY, body text, n int); ALTER TABLE t REPLICA IDENTITY FULL");
    let [a, b] = ["a", "b"].map(|letter| letter.repeat(9000));
    source.check(&format!("TRUNCATE t; INSERT INTO t VALUES (1, '{a}', 0)"), &format!(r#"T t; I t [1, "{a}", 0]"#));
    source.check("UPDATE t SET n = 1 WHERE id = 1", &format!(r#"U t [1, "{a}", 0] [1, "{a}", 1]"#));
    source.check(&format!("UPDATE t SET body = '{b}'"), &format!(r#"U t [1, "{a}", 1] [1, "{b}", 1]"#));
    source.check("DELETE FROM t", &format!(r#"D t [1, "{b}", 1]"#));
}

#[test]
fn the_last_changes_of_a_table_that_is_dropped_or_made_unlogged_are_sent() {
    let source = Source::new("CREATE TABLE t ()");
    let retype = "ALTER TABLE t ALTER n TYPE numeric";
    for (writes, sent, kinds) in [
        ("UPDATE t SET n = 2; INSERT INTO t VALUES (3, 3)".to_owned(), "U t [1] [1, 2]; I t [3, 3]", "BRUIC"),
        (format!("DELETE FROM t; {retype}"), "D t [1]", "BRDC"),
        (format!("{retype}; INSERT INTO t VALUES (2, 0.5)"), "I t [2, 0.5]", "BRIC"),
        ("ALTER TABLE t DROP n, ADD m text; UPDATE t SET m = 'a'".to_owned(), r#"U t [1] [1, "a"]"#, "BRUC"),
        ("TRUNCATE t; INSERT INTO t VALUES (4, 4)".to_owned(), "T t; I t [4, 4]", "BRTIC"),
    ] {
        for end in ["DROP TABLE t", "ALTER TABLE t SET UNLOGGED; TRUNCATE t; INSERT INTO t VALUES (9)"] {
            source
                .run("DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)");
            source.run("SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) FROM pg_replication_slots");
            source.check(&format!("{writes}; {end}"), sent);
            assert_eq!(source.kinds("everything"), kinds, "{writes}; {end}");
        }
    }
    source.run("DROP PUBLICATION everything; ALTER TABLE t SET LOGGED");
    source.check("DELETE FROM t; DROP TABLE t", "D t [9]");
    // A commit of this size writes new storage ahead, or skips it.
    source.run("CREATE TABLE t (id int PRIMARY KEY, body text)");
    source.run("INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, 2000) n");
    source.run("SELECT pg_replication_slot_advance('wal2json', pg_current_wal_lsn())");
    source.check("ALTER TABLE t ALTER id TYPE bigint; DELETE FROM t WHERE id = 7; DROP TABLE t", "D t [7]");
}

#[test]
fn a_publication_sends_the_writes_that_precede_the_removal_of_their_table() {
    let source = Source::new("CREATE SCHEMA s");
    let setup = "DROP TABLE IF EXISTS t, root; DROP PUBLICATION IF EXISTS p;
        CREATE TABLE root (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE t PARTITION OF root DEFAULT";
    for (members, removal) in [
        ("TABLE t", "ALTER PUBLICATION p DROP TABLE t"),
        ("TABLE root WITH (publish_via_partition_root)", "ALTER TABLE root DETACH PARTITION t"),
        ("TABLE t", "DROP PUBLICATION p; CREATE PUBLICATION p"),
        ("TABLE t", "ALTER PUBLICATION p RENAME TO old; CREATE PUBLICATION p; DROP PUBLICATION old"),
        ("TABLES IN SCHEMA public", "ALTER TABLE root SET SCHEMA s; ALTER TABLE t SET SCHEMA s"),
    ] {
        let write = "INSERT INTO t VALUES (1)";
        for (transaction, kinds) in [(format!("{write}; {removal}"), "BRIC"), (format!("{removal}; {write}"), "")] {
            let path = "SET search_path = public, s";
            source.run(&format!("{path}; {setup}; CREATE PUBLICATION p FOR {members}"));
            source.run("SELECT pg_replication_slot_advance('pgoutput', pg_current_wal_lsn())");
            source.run(&format!("{path}; {transaction}"));
            assert_eq!(source.kinds("p"), kinds, "{transaction}");
        }
    }
}

#[test]
fn a_slot_in_a_branch_gets_messages_and_phases() {
    let source = Source::new("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)");
    source.run("CREATE DATABASE b TEMPLATE cairn");
    let commands = r#"psql -XAtq -d b -c "SELECT pg_create_logical_replication_slot('b', 'test_decoding')" \
        -c "SELECT pg_logical_emit_message(true, 'p', 'x'); DELETE FROM t WHERE id = 1; ALTER TABLE t SET UNLOGGED; DELETE FROM t" \
        -c "SELECT string_agg(left(data, 5), ' ') FROM pg_logical_slot_get_changes('b', NULL, NULL)""#;
    source.0.prints(commands, "BEGIN table messa COMMI");
}
