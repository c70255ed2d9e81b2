//! A role that has a password must give it.

use tokio_postgres::{Client, NoTls};

use crate::process::{Node, temporary_node};

/// The error is the SQLSTATE, or "client" if the driver gave up by itself.
async fn connect(node: &Node, credentials: &str) -> Result<Client, String> {
    let url = format!("postgresql://{credentials}@{}/cairn", node.sql);
    let state = |error: tokio_postgres::Error| error.code().map_or("client", |code| code.code()).to_owned();
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.map_err(state)?;
    tokio::spawn(connection);
    Ok(client)
}

async fn outcome(node: &Node, credentials: &str) -> String {
    connect(node, credentials).await.err().unwrap_or_else(|| "ok".to_owned())
}

#[tokio::test]
async fn an_md5_hash_logs_in_only_under_a_rule_for_md5() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let rules = folder.path().join("hba.conf");
    std::fs::write(&rules, "host all old,modern all md5\nhost all strict all scram-sha-256\nhost all all all trust")
        .unwrap();
    let node = Node::start(&folder.path().join("node"), &["--hba-file", rules.to_str().expect("a plain path")]);
    let root = connect(&node, "root").await.unwrap();
    let setup = "CREATE USER modern PASSWORD 'sesame'; DO $$ DECLARE name text; BEGIN
        FOREACH name IN ARRAY '{old,strict}'::text[] LOOP
            EXECUTE format('CREATE USER %I PASSWORD %L', name, 'md5' || md5('sesame' || name));
        END LOOP; END $$";
    root.batch_execute(setup).await.unwrap();
    assert_eq!(outcome(&node, "old:sesame").await, "ok");
    assert_eq!(outcome(&node, "modern:sesame").await, "ok");
    assert_eq!(outcome(&node, "old:Sesame").await, "28P01");
    assert_eq!(outcome(&node, "strict:sesame").await, "28P01");

    root.batch_execute("ALTER ROLE old VALID UNTIL '2001-01-01'; ALTER ROLE strict RENAME TO renamed").await.unwrap();
    assert_eq!(outcome(&node, "old:sesame").await, "28P01");
    assert_eq!(outcome(&node, "renamed:sesame").await, "28P01", "the role is not trusted without its hash");
}

#[tokio::test]
async fn only_the_right_password_logs_in() {
    let (_folder, node) = temporary_node(&[]);
    let root = connect(&node, "root").await.unwrap();
    root.batch_execute("CREATE USER app PASSWORD 'sesame'").await.unwrap();
    assert_eq!(outcome(&node, "app:sesame").await, "ok");
    assert_eq!(outcome(&node, "app:Sesame").await, "28P01");
    assert_eq!(outcome(&node, "app").await, "client");

    let stored = root.query_one("SELECT rolpassword FROM pg_authid WHERE rolname = 'app'", &[]).await.unwrap();
    let verifier: &str = stored.get(0);
    assert!(verifier.starts_with("SCRAM-SHA-256$4096:"), "{verifier}");
    root.batch_execute(&format!("CREATE USER restored PASSWORD '{verifier}'")).await.unwrap();
    assert_eq!(outcome(&node, "restored:sesame").await, "ok");

    root.batch_execute("ALTER ROLE app VALID UNTIL '2001-01-01'").await.unwrap();
    assert_eq!(outcome(&node, "app:sesame").await, "28P01");
    root.batch_execute("ALTER ROLE app PASSWORD NULL").await.unwrap();
    assert_eq!(outcome(&node, "app").await, "ok");
}
