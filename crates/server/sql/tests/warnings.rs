//! Statements that say so when their effect differs from PostgreSQL's.

use sql::session::Session;

use crate::support;

async fn notices(session: &mut Session, text: &str) -> Vec<String> {
    let answer = support::run(session, text).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
    answer.notices.iter().map(|notice| notice.error.0.message.clone()).collect()
}

#[test]
fn before_version_8_a_change_of_a_publication_warns_of_earlier_writes() {
    support::block_on(async {
        let (server, _fake) = support::cluster(Vec::new()).await;
        let mut session = support::connect(&server).await;
        notices(&mut session, "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE PUBLICATION p FOR TABLE t").await;
        let (write, alter) = ("INSERT INTO t VALUES (1)", "ALTER PUBLICATION p");
        for (transaction, count) in [
            (format!("{write}; {alter} SET (publish = 'update')"), 1),
            (format!("{write}; {alter} SET TABLE t WHERE (id > 5)"), 1),
            (format!("{write}; {alter} SET TABLE t (id)"), 1),
            (format!("{alter} DROP TABLE t; {write}; {alter} ADD TABLE t"), 1),
            (format!("{alter} SET (publish = 'update'); {write}"), 0),
            (format!("{write}; ALTER TABLE t ADD m int"), 0),
            (format!("{write}; CREATE PUBLICATION q FOR TABLE t"), 1),
            (format!("{write}; CREATE TABLE u (); {alter} ADD TABLE u"), 0),
        ] {
            let given = notices(&mut session, &format!("BEGIN; {transaction}; ROLLBACK")).await;
            let expected = r#"logical replication of table "t" changes after a write to it"#;
            assert_eq!(given, vec![expected; count], "{transaction}");
        }
    });
}

#[test]
fn a_copy_of_a_database_names_a_column_of_type_oid() {
    support::block_on(async {
        let (server, _fake) = support::cluster(Vec::new()).await;
        let mut session = support::connect(&server).await;
        notices(&mut session, "CREATE TABLE t (c regclass)").await;
        assert!(notices(&mut session, "CREATE DATABASE a TEMPLATE cairn").await.is_empty());
        notices(&mut session, "CREATE TABLE u (one oid, many oid[])").await;
        let expected = r#"values of type oid are copied unchanged in column "one" of "u" and 1 more"#;
        assert_eq!(notices(&mut session, "CREATE DATABASE b TEMPLATE cairn").await, [expected]);
    });
}
