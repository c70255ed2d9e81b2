//! What roles and databases decide about a new session: whether it is admitted, and the settings that it starts with.

use tokio_postgres::{Client, NoTls};

use crate::process::Node;

/// The SQLSTATE is the error.
async fn connect(node: &Node, user: &str, database: &str) -> Result<Client, String> {
    let url = format!("postgresql://{user}@{}/{database}", node.sql);
    let refusal =
        |error: tokio_postgres::Error| error.code().map_or_else(|| error.to_string(), |code| code.code().to_owned());
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.map_err(refusal)?;
    tokio::spawn(connection);
    Ok(client)
}

async fn run(client: &Client, statements: &[&str]) {
    for statement in statements {
        client.batch_execute(statement).await.unwrap_or_else(|error| panic!("{statement}: {error:?}"));
    }
}

async fn value(client: &Client, query: &str) -> String {
    client.query_one(query, &[]).await.unwrap_or_else(|error| panic!("{query}: {error:?}")).get(0)
}

#[tokio::test]
async fn the_most_specific_stored_setting_applies() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    let root = connect(&node, "root", "cairn").await.unwrap();
    let setup = [
        "CREATE DATABASE farm LOCALE 'C' TEMPLATE template0",
        "CREATE ROLE staff",
        "CREATE USER ann IN ROLE staff",
        "ALTER DATABASE farm SET app.a = 'database'",
        "ALTER DATABASE farm SET app.b = 'database'",
        "ALTER ROLE ann SET app.b = 'role'",
        "ALTER ROLE ann SET app.c = 'role'",
        "ALTER ROLE ann IN DATABASE farm SET app.c = 'both'",
        "ALTER ROLE ann IN DATABASE farm SET app.d = 'both'",
        "ALTER ROLE ann SET role = staff",
    ];
    run(&root, &setup).await;
    let all = "SELECT concat_ws(' ', current_setting('app.a'), current_setting('app.b'), current_setting('app.c'), \
               current_setting('app.d'), current_setting('lc_collate'), session_user, current_user)";
    let ann = connect(&node, "ann", "farm?options=-capp.d%3Dclient").await.unwrap();
    assert_eq!(value(&ann, all).await, "database role both client C ann staff");
    run(&ann, &["SET app.b = 'session'", "SET ROLE NONE", "DISCARD ALL"]).await;
    assert_eq!(value(&ann, all).await, "database role both client C ann staff");
}

#[tokio::test]
async fn connection_limits_count_the_sessions_of_all_nodes() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = Node::start(&folder.path().join("1"), &[]);
    let second = Node::start(&folder.path().join("2"), &["--join", &first.rpc]);
    let root = connect(&first, "root", "cairn").await.unwrap();
    let setup = [
        "CREATE DATABASE barn CONNECTION LIMIT 1",
        "CREATE DATABASE shed ALLOW_CONNECTIONS false",
        "CREATE USER ann CONNECTION LIMIT 1",
        "CREATE USER bob",
    ];
    run(&root, &setup).await;
    let ann = connect(&first, "ann", "barn").await.unwrap();
    assert_eq!(connect(&second, "ann", "cairn").await.unwrap_err(), "53300");
    assert_eq!(connect(&second, "bob", "barn").await.unwrap_err(), "53300");
    assert_eq!(connect(&second, "root", "shed").await.unwrap_err(), "55000");

    let superuser = connect(&second, "root", "barn").await.unwrap();
    run(&ann, &["SELECT pg_advisory_lock(77)"]).await;
    assert_eq!(value(&superuser, "SELECT objid::text FROM pg_locks WHERE locktype = 'advisory'").await, "77");
}
