//! The shop of the demo: its tables, and shoppers who keep buying while nodes come and go.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error};

use crate::connect::{self, Config};
use crate::verb::Failure;

/// The counts of `shop.sql`.
const CUSTOMERS: i32 = 1000;
const PRODUCTS: i32 = 12;

const SPLITS: [&str; 3] = [
    "ALTER TABLE customers SPLIT AT VALUES (250), (500), (750)",
    "ALTER TABLE products SPLIT AT VALUES (1), (7)",
    "ALTER TABLE orders SPLIT AT VALUES (1), (200), (400), (600), (800)",
];

const SHOPPERS: usize = 6;
const PAUSE: Duration = Duration::from_millis(30);
/// A shopper reconnects after this time, so that a node that is new or back gets its share.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(10);
/// A shopper leaves a node that takes longer than an election to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the start waits for three replicas of every range.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Tries the nodes in this order.
pub fn config(addresses: &[String]) -> Result<Config, Failure> {
    Config::of_url(&format!("postgresql://root@{}/cairn?connect_timeout=8", addresses.join(",")))
}

/// When it returns, a cluster of at least three `nodes` survives the loss of any one.
pub async fn load(client: &Client, nodes: u32) -> Result<(), Error> {
    const LACKING: &str = "SELECT count(*) FROM cairn.ranges WHERE cardinality(voters) < 3";
    client.batch_execute(include_str!("shop.sql")).await?;
    let deadline = Instant::now() + REPLICATION_TIMEOUT;
    while nodes >= 3 && Instant::now() < deadline && client.query_one(LACKING, &[]).await?.get::<_, i64>(0) > 0 {
        sleep(Duration::from_millis(100)).await;
    }
    // Both halves of a split keep the replicas of the original range.
    for statement in SPLITS.into_iter().chain(["ANALYZE"]) {
        client.batch_execute(statement).await?;
    }
    Ok(())
}

/// The traffic ends when the result is dropped. A sale makes the row of the lantern a hot key.
pub fn start_traffic(addresses: watch::Receiver<Vec<String>>, has_sale: bool) -> JoinSet<()> {
    (0..SHOPPERS).map(|number| shopper(number, addresses.clone(), has_sale)).collect()
}

/// Prefers one node, and moves on to the next while that fails.
async fn shopper(number: usize, addresses: watch::Receiver<Vec<String>>, has_sale: bool) {
    let (mut rng, mut failures) = (SmallRng::seed_from_u64(number as u64), 0);
    loop {
        let nodes = addresses.borrow().clone();
        let has_stayed = visit(&nodes[(number + failures) % nodes.len()], &mut rng, has_sale).await.is_some();
        failures = if has_stayed { 0 } else { failures + 1 };
        sleep(PAUSE).await;
    }
}

/// `None` if the node has failed.
async fn visit(address: &str, rng: &mut SmallRng, has_sale: bool) -> Option<()> {
    // The timeout ends a statement that the shopper has abandoned, such as one behind a lock of the user's.
    let url = format!("postgresql://root@{address}/cairn?application_name=shop&options=-cstatement_timeout%3D4s");
    let config = Config::of_url(&url).ok()?;
    let client = timeout(RESPONSE_TIMEOUT, connect::connect(&config)).await.ok()?.ok()?;
    let end = Instant::now() + CONNECTION_LIFETIME.mul_f64(rng.random_range(0.5..1.5));
    while Instant::now() < end {
        let (statement, numbers) = next_statement(rng, has_sale);
        let parameters: Vec<_> = numbers.iter().map(|number| (number as &(dyn ToSql + Sync), Type::INT4)).collect();
        match timeout(RESPONSE_TIMEOUT, client.query_typed(statement, &parameters)).await.ok()? {
            // An error of the statement leaves the connection usable. The user may have dropped a table.
            Err(error) if error.code().is_none() => return None,
            _ => sleep(PAUSE).await,
        }
    }
    Some(())
}

/// A statement and its parameters.
fn next_statement(rng: &mut SmallRng, has_sale: bool) -> (&'static str, Vec<i32>) {
    const BUY: &str = "WITH sale AS (UPDATE products SET sold = sold + $3 WHERE id = $2 RETURNING price)
INSERT INTO orders (customer, product, quantity, total) SELECT $1, $2, $3, price * $3 FROM sale";
    const BEST_SELLERS: &str = "SELECT p.name, sum(o.total) FROM orders o JOIN products p ON p.id = o.product
WHERE o.placed > now() - interval '1 minute' GROUP BY p.name ORDER BY 2 DESC LIMIT 3";
    let customer = rng.random_range(1..=CUSTOMERS).min(rng.random_range(1..=CUSTOMERS));
    let product = if has_sale && rng.random_bool(0.5) { 1 } else { rng.random_range(1..=PRODUCTS) };
    match rng.random_range(0..200) {
        0..90 => ("SELECT name, price FROM products WHERE id = $1", vec![product]),
        90..140 => ("SELECT name, city FROM customers WHERE id = $1", vec![customer]),
        140..175 => ("SELECT id, total FROM orders WHERE customer = $1 ORDER BY id DESC LIMIT 5", vec![customer]),
        175..199 => (BUY, vec![customer, product, rng.random_range(1..=3)]),
        _ => (BEST_SELLERS, Vec::new()),
    }
}
