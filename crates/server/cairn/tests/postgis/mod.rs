//! The extension postgis.

mod hostile;
mod indexes;
mod oracle;
mod shapes;
mod tools;

use tokio_postgres::{Client, NoTls};

use crate::process::{Node, psql, temporary_node};

/// The expressions that are compared with PostGIS.
const EXPRESSIONS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/postgis/expressions.txt");

fn spatial_node() -> (tempfile::TempDir, Node) {
    let (folder, node) = temporary_node(&[]);
    psql(&node.url, "CREATE EXTENSION postgis");
    (folder, node)
}

async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Creates a table with two shapes `a` and `b`, a number `n` between 0 and 1 and an integer `i` in each row.
async fn load(client: &Client, table: &str, pairs: &[[String; 2]]) {
    let [a, b]: [Vec<&str>; 2] = [0, 1].map(|side| pairs.iter().map(|pair| pair[side].as_str()).collect());
    let create = format!("CREATE TABLE {table} (id int PRIMARY KEY, a geometry, b geometry, n float8, i int)");
    client.batch_execute(&create).await.unwrap();
    let insert = format!(
        "INSERT INTO {table} SELECT id, a::geometry, b::geometry, id * 37 % 101 / 100.0, id % 7 - 2
         FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS pair (a, b, id)"
    );
    client.execute(&insert, &[&a, &b]).await.unwrap();
}

/// Each expression, with the words of the heading above it.
fn expressions() -> Vec<(Vec<String>, String)> {
    let (mut heading, mut all) = (Vec::new(), Vec::new());
    for line in
        std::fs::read_to_string(EXPRESSIONS).unwrap().lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        match line.strip_prefix("    ") {
            Some(expression) => all.push((heading.clone(), expression.to_owned())),
            None => heading = line.split(' ').map(str::to_owned).collect(),
        }
    }
    all
}
