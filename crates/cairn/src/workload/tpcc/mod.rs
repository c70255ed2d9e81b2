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
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use indicatif::{ProgressBar, ProgressStyle};
use tokio_postgres::Client;

use self::input::Input;
use self::random::{DISTRICTS, Random, Size};
use self::report::Samples;
use self::terminal::Terminal;
use crate::connect::{self, Target};
use crate::{Failure, SECONDS_MAX};

#[derive(clap::Args)]
pub struct InitArguments {
    #[command(flatten)]
    target: Target,
    /// Number of warehouses, about 100 MB each
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=100_000))]
    warehouses: i32,
    /// Customers per district; lower it only for a quick trial
    #[arg(long, default_value_t = 3000, value_parser = clap::value_parser!(i32).range(10..=3000))]
    customers: i32,
    /// Number of items; lower it only for a quick trial
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(i32).range(10..=100_000))]
    items: i32,
}

#[derive(clap::Args)]
pub struct RunArguments {
    #[command(flatten)]
    target: Target,
    /// Concurrent connections, spread evenly over the warehouses
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(i32).range(1..=100_000))]
    clients: i32,
    /// Seconds to run
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    seconds: u64,
    /// Seed of the transactions' inputs
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Skip the consistency checks at the end, which read the whole database
    #[arg(long)]
    no_check: bool,
    /// Format of the report
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(clap::Args)]
pub struct CheckArguments {
    #[command(flatten)]
    target: Target,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Text,
    Json,
}

pub async fn init(arguments: InitArguments) -> Result<(), Failure> {
    let InitArguments { target, warehouses, customers, items } = arguments;
    let client = connect::connect(&target.config()?).await?;
    let progress = progress_bar((warehouses * DISTRICTS) as u64, "{bar:30} {pos}/{len} districts");
    let mut random = Random::new(0, Size { warehouses, customers, items });
    load::load(&client, &mut random, &progress).await.map_err(|error| connect::describe(&error))?;
    progress.finish_and_clear();
    println!("tpcc: loaded {warehouses} warehouses");
    Ok(())
}

pub async fn run(arguments: RunArguments) -> Result<(), Failure> {
    let config = arguments.target.config()?;
    let client = connect::connect(&config).await?;
    let size = size_of_database(&client).await?;
    let connections = try_join_all((0..arguments.clients).map(|_| connect::connect(&config))).await?;

    let (began, length) = (Instant::now(), Duration::from_secs(arguments.seconds));
    let samples = RefCell::new(Samples::default());
    let terminals = try_join_all((0..).zip(connections).map(|(number, connection): (i32, Client)| {
        let random = Random::new(arguments.seed.rotate_left(32) ^ number as u64, size);
        run_terminal(connection, number % size.warehouses + 1, random, began + length, &samples)
    }));
    let progress = progress_bar(arguments.seconds, "{bar:30} {pos}/{len} s, {msg}");
    let outcome = tokio::select! {
        outcome = terminals => outcome,
        never = show_progress(&progress, began, &samples) => match never {},
    };
    progress.finish_and_clear();
    outcome?;

    let report = samples.into_inner().report(began.elapsed());
    match arguments.format {
        Format::Text => println!("{report}"),
        Format::Json => println!("{}", serde_json::to_string_pretty(&report)?),
    }
    if arguments.no_check { Ok(()) } else { consistency::check(&client).await }
}

pub async fn check(arguments: CheckArguments) -> Result<(), Failure> {
    let client = connect::connect(&arguments.target.config()?).await?;
    size_of_database(&client).await?;
    consistency::check(&client).await?;
    println!("tpcc: all consistency conditions hold");
    Ok(())
}

async fn run_terminal(
    client: Client,
    home: i32,
    mut random: Random,
    end: Instant,
    samples: &RefCell<Samples>,
) -> Result<(), Failure> {
    let mut terminal = Terminal::new(client, home);
    while Instant::now() < end {
        let (input, began) = (Input::choose(&mut random, home), Instant::now());
        let retries = terminal.run(&input).await?;
        samples.borrow_mut().add(input.kind(), began.elapsed(), retries);
    }
    Ok(())
}

async fn size_of_database(client: &Client) -> Result<Size, Failure> {
    let sql = "SELECT (SELECT max(w_id) FROM tpcc_warehouse), (SELECT max(i_id) FROM tpcc_item),
                   (SELECT max(c_id) FROM tpcc_customer WHERE c_w_id = 1 AND c_d_id = 1)";
    let unusable = |why: &str| Failure::new(format!("{why}; run `cairn workload init tpcc` first"));
    let row = client.query_one(sql, &[]).await.map_err(|error| unusable(&connect::describe(&error).0))?;
    match (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?) {
        (Some(warehouses @ 1..), Some(items @ 1..), Some(customers @ 1..)) => Ok(Size { warehouses, customers, items }),
        _ => Err(unusable("the TPC-C tables are empty")),
    }
}

fn progress_bar(length: u64, template: &str) -> ProgressBar {
    ProgressBar::new(length).with_style(ProgressStyle::with_template(template).expect("the template is well formed"))
}

async fn show_progress(progress: &ProgressBar, began: Instant, samples: &RefCell<Samples>) -> std::convert::Infallible {
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        progress.set_message(format!("{} transactions", samples.borrow().count()));
        progress.set_position(began.elapsed().as_secs());
    }
}
