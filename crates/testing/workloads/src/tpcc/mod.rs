//! An order-entry benchmark derived from TPC-C, at SERIALIZABLE and without keying or think times.
//!
//! Its results are not comparable with published TPC-C results. Deliveries run in the terminal instead of a queue, and the
//! schema has no foreign keys.

mod consistency;
mod input;
mod load;
mod random;
mod report;
mod terminal;

use std::cell::RefCell;
use std::time::Instant;

use futures::future::try_join_all;
use tokio_postgres::Client;

use self::input::Input;
use self::random::Random;
pub use self::random::{DISTRICTS, Size};
pub use self::report::Report;
use self::report::Samples;
use self::terminal::Terminal;
use crate::error::describe;
use crate::{Control, Error, Servers};

#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub struct Options {
    /// Concurrent connections, spread evenly over the warehouses
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(i32).range(1..=100_000))]
    pub clients: i32,
    /// Seed of the transactions' inputs
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Calls `on_district` after each district has been loaded. Returns a sentence that says what was created.
pub async fn init(servers: &Servers, size: Size, on_district: impl Fn()) -> Result<String, Error> {
    load::load(&servers.connect().await?, &mut Random::new(0, size), on_district).await?;
    Ok(format!("tpcc: loaded {} warehouses", size.warehouses))
}

/// Unlike the other workloads it ends at the first error that is not a conflict, and leaves the [`check`] to the caller.
pub async fn run(servers: &Servers, options: Options, control: &Control) -> Result<Report, Error> {
    let size = size_of_database(&servers.connect().await?).await?;
    let connections = try_join_all((0..options.clients as usize).map(|turn| servers.connect_from(turn))).await?;
    let (began, samples) = (Instant::now(), RefCell::new(Samples::default()));
    let terminals = (0..).zip(connections).map(|(number, connection): (i32, Client)| {
        let random = Random::new(options.seed.rotate_left(32) ^ number as u64, size);
        run_terminal(connection, number % size.warehouses + 1, random, control, &samples)
    });
    try_join_all(terminals).await?;
    Ok(samples.into_inner().report(began.elapsed()))
}

/// Returns what was checked.
pub async fn check(servers: &Servers) -> Result<String, Error> {
    let client = servers.connect().await?;
    size_of_database(&client).await?;
    consistency::check(&client).await?;
    Ok("tpcc: all consistency conditions hold".to_owned())
}

async fn run_terminal(
    client: Client,
    home: i32,
    mut random: Random,
    control: &Control,
    samples: &RefCell<Samples>,
) -> Result<(), Error> {
    let mut terminal = Terminal::new(client, home);
    while !control.is_over() {
        let (input, began) = (Input::choose(&mut random, home), Instant::now());
        let retries = terminal.run(&input).await?;
        samples.borrow_mut().add(input.kind(), began.elapsed(), retries);
        control.count_acknowledgement();
    }
    Ok(())
}

async fn size_of_database(client: &Client) -> Result<Size, Error> {
    let sql = "SELECT (SELECT max(w_id) FROM tpcc_warehouse), (SELECT max(i_id) FROM tpcc_item),
                   (SELECT max(c_id) FROM tpcc_customer WHERE c_w_id = 1 AND c_d_id = 1)";
    let unusable = |why: &str| Error::Failed(format!("{why}; run `cairn workload init tpcc` first"));
    let row = client.query_one(sql, &[]).await.map_err(|error| unusable(&describe(&error)))?;
    match (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?) {
        (Some(warehouses @ 1..), Some(items @ 1..), Some(customers @ 1..)) => Ok(Size { warehouses, customers, items }),
        _ => Err(unusable("the TPC-C tables are empty")),
    }
}
