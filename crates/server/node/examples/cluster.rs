//! Three nodes in this process: a row is written through one, and read through another after the first has stopped.
//!
//! Run it with `cargo run -p node --example cluster`.
#![expect(clippy::disallowed_methods, reason = "an example is its own host")]

use node::LocalCluster;
use tokio_postgres::{Client, NoTls};

type Error = Box<dyn std::error::Error>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut cluster = LocalCluster::start(3).await?;

    let writer = connect(&cluster.url(0)).await?;
    writer.batch_execute("CREATE TABLE notes (body text); INSERT INTO notes VALUES ('still here')").await?;

    cluster.stop(0).await;
    let reader = connect(&cluster.url(1)).await?;
    let body: String = reader.query_one("SELECT body FROM notes", &[]).await?.get(0);
    println!("{body}");

    cluster.shut_down().await;
    Ok(())
}

async fn connect(url: &str) -> Result<Client, Error> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}
