//! What roles and databases decide about a new session: whether it is admitted, and the settings that it starts with.

use tokio_postgres::{Client, NoTls};

use crate::process::{self, Node, psql, temporary_node};
use crate::wire::Wire;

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
async fn a_session_knows_the_addresses_of_its_connection() {
    let (_folder, node) = temporary_node(&[]);
    let root = connect(&node, "root", "cairn").await.unwrap();
    let server = value(&root, "SELECT concat(inet_server_addr(), ':', inet_server_port())").await;
    assert_eq!(server, node.sql.to_string());
    let client = "SELECT host(client_addr) FROM pg_stat_activity
                  WHERE client_addr = inet_client_addr() AND client_port = inet_client_port()";
    assert_eq!(value(&root, client).await, "127.0.0.1");
}

#[tokio::test]
async fn the_most_specific_stored_setting_applies() {
    let (_folder, node) = temporary_node(&[]);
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

#[tokio::test]
async fn a_login_trigger_records_and_refuses_sessions() {
    let (_folder, node) = temporary_node(&[]);
    let root = connect(&node, "root", "cairn").await.unwrap();
    let setup = [
        "CREATE USER ann; CREATE USER eve; CREATE TABLE visits (line text)",
        "CREATE FUNCTION greet() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
             INSERT INTO visits VALUES (concat_ws(' ', tg_event, tg_tag, session_user));
             SET app.greeted = 'yes';
             IF session_user <> 'ann' THEN RAISE 'closed'; END IF;
         END $$",
        "CREATE EVENT TRIGGER greet ON login EXECUTE FUNCTION greet()",
    ];
    run(&root, &setup).await;
    let ann = connect(&node, "ann", "cairn").await.unwrap();
    assert_eq!(value(&ann, "SHOW app.greeted").await, "yes");
    assert_eq!(connect(&node, "eve", "cairn").await.unwrap_err(), "P0001");
    let without_triggers = "cairn?options=-cevent_triggers%3Doff";
    assert_eq!(connect(&node, "eve", without_triggers).await.unwrap_err(), "42501");
    let root = connect(&node, "root", without_triggers).await.unwrap();
    assert_eq!(value(&root, "SELECT string_agg(line, ', ') FROM visits").await, "login LOGIN ann");
}

#[test]
fn the_socket_admits_a_system_user_without_a_password() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let directory = folder.path().to_str().expect("a plain path");
    let mut node = Node::start(&folder.path().join("node"), &["--socket-dir", directory]);
    let port = node.sql.rsplit_once(':').expect("an address has a port").1.to_owned();
    let name = std::process::Command::new("id").arg("-un").output().expect("id runs").stdout;
    let name = std::str::from_utf8(&name).expect("the name is UTF-8").trim();
    let verb = if ["root", "postgres"].contains(&name) { "ALTER" } else { "CREATE" };
    psql(&node.url, &format!("CREATE USER stranger PASSWORD 'secret'; {verb} USER \"{name}\" PASSWORD 'secret'"));

    let logs_in = |host: &str, user: &str| {
        let mut shell = process::command();
        shell
            .args(["sql", "-h", host, "-p", &port, "-U", user, "-d", "cairn", "-c", "SELECT 1"])
            .env("PGPASSWORD", "wrong");
        shell.output().expect("the binary runs").status.success()
    };
    assert!(logs_in(directory, name));
    assert!(!logs_in(directory, "stranger"));
    assert!(!logs_in("127.0.0.1", name));
    let local = format!("host={directory} port={port} dbname=cairn user={name}");
    assert_eq!(psql(&local, "SELECT inet_client_addr() IS NULL AND inet_server_addr() IS NULL"), "t\n");

    assert_eq!(node.stop(), Some(0));
    assert!(!folder.path().join(format!(".s.PGSQL.{port}")).exists());
}

#[test]
fn transaction_timeout_ends_a_busy_and_an_idle_session() {
    let (_folder, node) = temporary_node(&[]);
    psql(&node.url, "CREATE TABLE t (id int PRIMARY KEY)");
    let endless = "DO $$ BEGIN LOOP BEGIN PERFORM pg_sleep(60); EXCEPTION WHEN others THEN END; END LOOP; END $$";
    for work in ["", endless] {
        let mut wire = Wire::session(&node.sql);
        // The key is free again after the first round.
        assert_eq!(wire.query("BEGIN; INSERT INTO t VALUES (1)").state(), "");
        let first = wire.query(&format!("SET transaction_timeout = 50; {work}"));
        let last = if first.closed { first } else { wire.until_ready() };
        assert_eq!((last.state(), last.closed), ("25P04", true));
    }
}
