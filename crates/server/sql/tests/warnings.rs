//! Statements that say so when their effect differs from PostgreSQL's.

use sql::session::Session;

use crate::support;

async fn notices(session: &mut Session, text: &str) -> Vec<String> {
    let answer = support::run(session, text).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
    answer.notices.iter().map(|notice| notice.error.0.message.clone()).collect()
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
