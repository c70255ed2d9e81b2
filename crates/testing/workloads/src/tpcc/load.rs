//! The initial population of the TPC-C tables (clause 4.3.3), sent with COPY.

use std::pin::pin;

use bytes::Bytes;
use futures::SinkExt;
use rand::seq::SliceRandom;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

use super::random::{DISTRICTS, Random};

const LOADED_AT: &str = "2020-01-01 00:00:00";

/// The rows in one CopyData message.
const ROWS_PER_MESSAGE: usize = 500;

/// Creates and fills the tables.
pub async fn load(client: &Client, random: &mut Random, on_district: impl Fn()) -> Result<(), Error> {
    client.batch_execute(include_str!("schema.sql")).await?;
    colocate(client).await?;
    copy(client, "tpcc_item", (1..=random.size.items).map(|id| item(random, id))).await?;
    for warehouse in 1..=random.size.warehouses {
        let paid = random.size.customers * 10 * DISTRICTS;
        let row = format!("{warehouse}\t{}\t{}\t{}\t{paid}", random.text(6, 10), random.address(), random.rate(2000));
        copy(client, "tpcc_warehouse", [row]).await?;
        copy(client, "tpcc_stock", (1..=random.size.items).map(|item| stock(random, warehouse, item))).await?;
        for district in 1..=DISTRICTS {
            let key = format!("{warehouse}\t{district}");
            load_customers(client, random, &key).await?;
            load_orders(client, random, warehouse, &key).await?;
            on_district();
        }
    }
    client.batch_execute("ANALYZE").await
}

/// Asks Cairn to keep the rows of each warehouse together. PostgreSQL and earlier releases reject the parameter.
async fn colocate(client: &Client) -> Result<(), Error> {
    let tables = ["district", "customer", "order", "new_order", "order_line", "stock"];
    let statements = tables.map(|table| format!("ALTER TABLE tpcc_{table} SET (colocate_with = 'tpcc_warehouse');"));
    let unsupported = [SqlState::INVALID_PARAMETER_VALUE, SqlState::FEATURE_NOT_SUPPORTED];
    match client.batch_execute(&statements.concat()).await {
        Err(error) if error.code().is_some_and(|code| unsupported.contains(code)) => Ok(()),
        outcome => outcome,
    }
}

/// Loads the district with the two-column `key`, and its customers, each of whom has paid 10.00 once.
async fn load_customers(client: &Client, random: &mut Random, key: &str) -> Result<(), Error> {
    let customers = random.size.customers;
    let (name, address, tax) = (random.text(6, 10), random.address(), random.rate(2000));
    let district = format!("{key}\t{name}\t{address}\t{tax}\t{}\t{}", customers * 10, customers + 1);
    copy(client, "tpcc_district", [district]).await?;
    copy(client, "tpcc_customer", (1..=customers).map(|id| customer(random, key, id))).await?;
    let payment = |id| format!("{key}\t{id}\t{key}\t{LOADED_AT}\t10.00\t{}", random.text(12, 24));
    copy(client, "tpcc_history", (1..=customers).map(payment)).await
}

/// Loads one order for each customer of a district. The last 30 % are not delivered yet.
async fn load_orders(client: &Client, random: &mut Random, warehouse: i32, key: &str) -> Result<(), Error> {
    let count = random.size.customers;
    let delivered = count * 7 / 10;
    let mut customers: Vec<i32> = (1..=count).collect();
    customers.shuffle(&mut random.rng);
    let (mut orders, mut lines) = (Vec::new(), Vec::new());
    for (id, customer) in (1..).zip(customers) {
        let line_count = random.between(5, 15);
        let carrier = if id <= delivered { random.between(1, 10).to_string() } else { r"\N".to_owned() };
        orders.push(format!("{key}\t{id}\t{customer}\t{LOADED_AT}\t{carrier}\t{line_count}\t1"));
        for number in 1..=line_count {
            let (item, info) = (random.between(1, random.size.items), random.text(24, 24));
            let (date, amount) =
                if id <= delivered { (LOADED_AT, "0".to_owned()) } else { (r"\N", random.money(1, 999_999)) };
            lines.push(format!("{key}\t{id}\t{number}\t{item}\t{warehouse}\t{date}\t5\t{amount}\t{info}"));
        }
    }
    copy(client, "tpcc_order", orders).await?;
    copy(client, "tpcc_order_line", lines).await?;
    copy(client, "tpcc_new_order", (delivered + 1..=count).map(|id| format!("{key}\t{id}"))).await
}

fn item(random: &mut Random, id: i32) -> String {
    let (image, name, price) = (random.between(1, 10_000), random.text(14, 24), random.money(100, 10_000));
    format!("{id}\t{image}\t{name}\t{price}\t{}", random.product_data())
}

fn stock(random: &mut Random, warehouse: i32, item: i32) -> String {
    let districts = [(); DISTRICTS as usize].map(|()| random.text(24, 24)).join("\t");
    format!("{warehouse}\t{item}\t{}\t{districts}\t0\t0\t0\t{}", random.between(10, 100), random.product_data())
}

fn customer(random: &mut Random, district: &str, id: i32) -> String {
    let name = format!("{}\tOE\t{}", random.text(8, 16), random.last_name_of(id));
    let phone = format!("{:08}{:08}", random.between(0, 99_999_999), random.between(0, 99_999_999));
    let credit = if random.percent(10) { "BC" } else { "GC" };
    let (address, discount, data) = (random.address(), random.rate(5000), random.text(300, 500));
    format!(
        "{district}\t{id}\t{name}\t{address}\t{phone}\t{LOADED_AT}\t{credit}\t50000\t{discount}\t-10\t10\t1\t0\t{data}"
    )
}

async fn copy(client: &Client, table: &str, rows: impl IntoIterator<Item = String>) -> Result<(), Error> {
    let mut sink = pin!(client.copy_in(&format!("COPY {table} FROM STDIN")).await?);
    let mut rows = rows.into_iter().peekable();
    while rows.peek().is_some() {
        let message: String = rows.by_ref().take(ROWS_PER_MESSAGE).map(|row| row + "\n").collect();
        sink.send(Bytes::from(message)).await?;
    }
    sink.finish().await.map(drop)
}
