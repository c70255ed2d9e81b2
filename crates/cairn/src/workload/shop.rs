//! A flash sale: many customers order the same few items at once.
//!
//! Customers place orders, which reduce an item's stock. An order is paid from the customer's credit, sometimes by two
//! clients at once, or cancelled, which restores the stock. Items, customers, orders and payments are in several
//! ranges, and half of all orders are for one item. These invariants are checked during the run and at its end:
//!
//! * no item is sold more often than there were pieces, and its orders and its stock add up to its initial stock;
//! * an order that is paid has one payment, of its total, and no other order has any;
//! * credit and payments add up to the customers' initial credit;
//! * every acknowledged transaction is visible, and no failed one is.
//!
//! No constraint of the schema helps: stock and credit may go below zero, an order may have any number of payments.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::nodes::{FINAL_READS_TIMEOUT, Nodes};
use super::session::{Ended, READ_ONLY, SERIALIZABLE, Session, Stop, number};
use crate::connect::{self, Config, Target};
use crate::{Failure, SECONDS_MAX};

const FIRST_CREDIT: i64 = 100_000;

/// Ids of orders and payments are random numbers below this, so that they spread over ranges.
const IDS: i64 = 1 << 62;

#[derive(clap::Args)]
pub struct InitArguments {
    #[command(flatten)]
    target: Target,
    /// Number of items
    #[arg(long, default_value_t = 20)]
    items: u32,
    /// Pieces of each item
    #[arg(long, default_value_t = 5000)]
    stock: u32,
    /// Number of customers, each with a credit of 100,000
    #[arg(long, default_value_t = 1000)]
    customers: u32,
}

#[derive(clap::Args)]
pub struct RunArguments {
    /// Where to connect to, as `postgresql://USER@HOST:PORT/DATABASE`; several for the nodes of a cluster [default: from PGHOST,
    /// PGPORT, …, else root@127.0.0.1:15432/cairn]
    #[arg(value_name = "URL")]
    urls: Vec<String>,
    /// Concurrent connections
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    /// Seconds to run
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    seconds: u64,
    /// Seed of the orders and payments
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub async fn init(arguments: InitArguments) -> Result<(), Failure> {
    if arguments.items < 2 || arguments.customers < 2 {
        return Err(Failure::new("a shop needs two items and two customers at least"));
    }
    let client = connect::connect(&arguments.target.config()?).await?;
    client
        .batch_execute(
            "DROP TABLE IF EXISTS shop_payments, shop_orders, shop_items, shop_customers;
             CREATE TABLE shop_items (id int PRIMARY KEY, price bigint NOT NULL, first_stock bigint NOT NULL, stock bigint NOT NULL);
             CREATE TABLE shop_customers (id int PRIMARY KEY, first_credit bigint NOT NULL, credit bigint NOT NULL);
             CREATE TABLE shop_orders (id bigint PRIMARY KEY, customer int NOT NULL REFERENCES shop_customers,
                 item int NOT NULL REFERENCES shop_items, quantity bigint NOT NULL, total bigint NOT NULL, state text NOT NULL);
             CREATE TABLE shop_payments (id bigint PRIMARY KEY, order_id bigint NOT NULL REFERENCES shop_orders, amount bigint NOT NULL);
             CREATE INDEX ON shop_payments (order_id)",
        )
        .await?;
    let (items, stock, customers) = (arguments.items, arguments.stock, arguments.customers);
    client
        .batch_execute(&format!(
            "INSERT INTO shop_items SELECT id, 5 + id % 7, {stock}, {stock} FROM generate_series(0, {items} - 1) id;
             INSERT INTO shop_customers SELECT id, {FIRST_CREDIT}, {FIRST_CREDIT} FROM generate_series(0, {customers} - 1) id"
        ))
        .await?;
    let quarters = [IDS / 4, IDS / 2, IDS / 4 * 3].map(|id| format!("({id})")).join(", ");
    let splits = [
        ("shop_items", format!("({})", items / 2)),
        ("shop_customers", format!("({})", customers / 2)),
        ("shop_orders", quarters.clone()),
        ("shop_payments", quarters),
    ];
    let mut is_split = true;
    for (table, values) in splits {
        match client.batch_execute(&format!("ALTER TABLE {table} SPLIT AT VALUES {values}")).await {
            Ok(()) => {}
            // PostgreSQL has no ranges.
            Err(error) if error.as_db_error().is_some() => is_split = false,
            Err(error) => return Err(connect::describe(&error)),
        }
    }
    let split = if is_split { ", each table split into ranges" } else { "" };
    println!("shop: {items} items with {stock} pieces each, {customers} customers{split}");
    Ok(())
}

pub async fn run(arguments: RunArguments) -> Result<(), Failure> {
    let nodes = Nodes::new(&arguments.urls)?;
    let (items, customers) = size(nodes.first()).await?;
    let begin = Instant::now();
    let shop = Shop {
        nodes,
        items,
        customers,
        end: begin + Duration::from_secs(arguments.seconds),
        outcomes: RefCell::new(Outcomes::new(begin)),
        open_orders: RefCell::default(),
    };
    let clients = (0..arguments.clients).map(|number| shop.client(number, arguments.seed));
    let (outcomes, ()) = tokio::join!(futures::future::join_all(clients), shop.show_progress(begin, arguments.seconds));
    outcomes.into_iter().collect::<Result<(), Failure>>()?;
    shop.print(begin.elapsed());
    shop.verify().await
}

async fn size(config: &Config) -> Result<(i32, i32), Failure> {
    let client = connect::connect(config).await?;
    let counts = "SELECT (SELECT count(*) FROM shop_items)::int, (SELECT count(*) FROM shop_customers)::int";
    let row = client.query_one(counts, &[]).await;
    let row = row.map_err(|_| Failure::new("the shop tables do not exist: run `cairn workload init shop` first"))?;
    Ok((row.get(0), row.get(1)))
}

/// The state of a run. One task polls all clients, since they only wait for the server.
struct Shop {
    nodes: Nodes,
    items: i32,
    customers: i32,
    end: Instant,
    outcomes: RefCell<Outcomes>,
    /// Orders that may still be placed and not paid.
    open_orders: RefCell<Vec<i64>>,
}

/// The outcomes that the clients were given.
struct Outcomes {
    placed: BTreeMap<i64, Outcome>,
    /// By the payment's id: which order.
    payments: BTreeMap<i64, (i64, Outcome)>,
    cancelled: BTreeMap<i64, Outcome>,
    sum_checks: u64,
    reasons: BTreeMap<String, u64>,
    last_ok: Instant,
    worst_gap: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Ok,
    Failed,
    Unknown,
}

impl Outcomes {
    fn new(begin: Instant) -> Outcomes {
        Outcomes {
            placed: BTreeMap::new(),
            payments: BTreeMap::new(),
            cancelled: BTreeMap::new(),
            sum_checks: 0,
            reasons: BTreeMap::new(),
            last_ok: begin,
            worst_gap: Duration::ZERO,
        }
    }

    fn outcome(&mut self, ended: Result<(), Ended>) -> Outcome {
        let (outcome, why) = match ended {
            Ok(()) => {
                let now = Instant::now();
                self.worst_gap = self.worst_gap.max(now - self.last_ok);
                self.last_ok = now;
                return Outcome::Ok;
            }
            Err(Ended::Failed(why)) => (Outcome::Failed, why),
            Err(Ended::Unknown(why)) => (Outcome::Unknown, why),
        };
        *self.reasons.entry(why).or_default() += 1;
        outcome
    }
}

fn violation(what: impl std::fmt::Display) -> Failure {
    Failure::new(format!("VIOLATION: {what}"))
}

impl Shop {
    async fn client(&self, client: u32, seed: u64) -> Result<(), Failure> {
        let mut rng = StdRng::seed_from_u64(seed << 16 | u64::from(client));
        let mut node = client as usize;
        let mut session: Option<Session> = None;
        while Instant::now() < self.end {
            let connected = match session.take() {
                Some(connected) => connected,
                None => match self.nodes.connect(&mut node).await {
                    Some(connected) => connected,
                    None => continue,
                },
            };
            match rng.random_range(0..100) {
                0..50 => self.place(&connected, &mut rng).await,
                50..85 => self.pay(&connected, &mut rng).await,
                85..95 => self.cancel(&connected, &mut rng).await,
                _ => self.check_sums(&connected).await?,
            }
            session = (!connected.is_broken()).then_some(connected);
        }
        Ok(())
    }

    async fn place(&self, session: &Session, rng: &mut StdRng) {
        let id = rng.random_range(0..IDS);
        // The item on sale is the hot row.
        let item = if rng.random_bool(0.5) { 0 } else { rng.random_range(0..self.items) };
        let (customer, quantity) = (rng.random_range(0..self.customers), rng.random_range(1..=3));
        let placed = session
            .transact(SERIALIZABLE, async |session| {
                let take = format!(
                    "UPDATE shop_items SET stock = stock - {quantity} WHERE id = {item} AND stock >= {quantity} RETURNING price"
                );
                let taken = session.query(&take).await?;
                let Some(price) = taken.rows.first() else { return Err(Stop::RolledBack("sold out")) };
                let total = number::<i64>(price, 0)? * quantity;
                let order = format!(
                    "INSERT INTO shop_orders VALUES ({id}, {customer}, {item}, {quantity}, {total}, 'placed')"
                );
                session.query(&order).await.map(|_| ())
            })
            .await;
        let mut outcomes = self.outcomes.borrow_mut();
        let outcome = outcomes.outcome(placed);
        outcomes.placed.insert(id, outcome);
        if outcome != Outcome::Failed {
            self.open_orders.borrow_mut().push(id);
        }
    }

    /// An order that another client may be paying or cancelling at the same time.
    fn open_order(&self, rng: &mut StdRng) -> Option<i64> {
        let mut open = self.open_orders.borrow_mut();
        if open.is_empty() {
            return None;
        }
        let at = rng.random_range(0..open.len());
        // Some stay in the list: they are paid twice, if the database allows it.
        Some(if rng.random_bool(0.3) { open[at] } else { open.swap_remove(at) })
    }

    async fn pay(&self, session: &Session, rng: &mut StdRng) {
        let Some(order) = self.open_order(rng) else { return };
        let id = rng.random_range(0..IDS);
        let paid = session
            .transact(SERIALIZABLE, async |session| {
                let find = format!(
                    "SELECT customer, total FROM shop_orders WHERE id = {order} AND state = 'placed' FOR UPDATE"
                );
                let found = session.query(&find).await?;
                let Some(row) = found.rows.first() else { return Err(Stop::RolledBack("the order is not open")) };
                let (customer, total): (i32, i64) = (number(row, 0)?, number(row, 1)?);
                let take = format!(
                    "UPDATE shop_customers SET credit = credit - {total} WHERE id = {customer} AND credit >= {total}"
                );
                if session.query(&take).await?.affected == 0 {
                    return Err(Stop::RolledBack("no credit"));
                }
                session.query(&format!("INSERT INTO shop_payments VALUES ({id}, {order}, {total})")).await?;
                session.query(&format!("UPDATE shop_orders SET state = 'paid' WHERE id = {order}")).await.map(|_| ())
            })
            .await;
        let mut outcomes = self.outcomes.borrow_mut();
        let outcome = outcomes.outcome(paid);
        outcomes.payments.insert(id, (order, outcome));
    }

    async fn cancel(&self, session: &Session, rng: &mut StdRng) {
        let Some(order) = self.open_order(rng) else { return };
        let cancelled = session
            .transact(SERIALIZABLE, async |session| {
                let find = format!(
                    "UPDATE shop_orders SET state = 'cancelled' WHERE id = {order} AND state = 'placed' RETURNING item, quantity"
                );
                let found = session.query(&find).await?;
                let Some(row) = found.rows.first() else { return Err(Stop::RolledBack("the order is not open")) };
                let (item, quantity): (i32, i64) = (number(row, 0)?, number(row, 1)?);
                let give = format!("UPDATE shop_items SET stock = stock + {quantity} WHERE id = {item}");
                session.query(&give).await.map(|_| ())
            })
            .await;
        let mut outcomes = self.outcomes.borrow_mut();
        let outcome = outcomes.outcome(cancelled);
        if outcome != Outcome::Failed {
            outcomes.cancelled.insert(order, outcome);
        }
    }

    /// Checks the sums at one snapshot.
    async fn check_sums(&self, session: &Session) -> Result<(), Failure> {
        let seen = session
            .transact(READ_ONLY, async |session| {
                let pieces = session
                    .query(
                        "SELECT (SELECT min(stock) FROM shop_items), (SELECT sum(stock - first_stock) FROM shop_items),
                            (SELECT coalesce(sum(quantity), 0) FROM shop_orders WHERE state <> 'cancelled')",
                    )
                    .await?;
                let money = session
                    .query(
                        "SELECT (SELECT min(credit) FROM shop_customers), (SELECT sum(credit - first_credit) FROM shop_customers),
                            (SELECT coalesce(sum(amount), 0) FROM shop_payments)",
                    )
                    .await?;
                let mut sums = [[0_i64; 3]; 2];
                for (sums, response) in sums.iter_mut().zip([pieces, money]) {
                    let row = response.rows.first().ok_or(Stop::Unexpected("no row".to_owned()))?;
                    *sums = [number(row, 0)?, number(row, 1)?, number(row, 2)?];
                }
                Ok(sums)
            })
            .await;
        let Ok([[stock, taken, ordered], [credit, spent, paid]]) = seen else { return Ok(()) };
        self.outcomes.borrow_mut().sum_checks += 1;
        if stock < 0 || taken + ordered != 0 {
            return Err(violation(format!(
                "{ordered} pieces are ordered and the stock changed by {taken}; the least is {stock}"
            )));
        }
        if credit < 0 || spent + paid != 0 {
            return Err(violation(format!("{paid} is paid and the credit changed by {spent}; the least is {credit}")));
        }
        Ok(())
    }

    async fn show_progress(&self, begin: Instant, seconds: u64) {
        let style = ProgressStyle::with_template("{bar:30} {elapsed}/{msg}").expect("the template is well formed");
        let progress = ProgressBar::new(seconds).with_style(style);
        while Instant::now() < self.end {
            let placed = self.outcomes.borrow().placed.len();
            progress.set_message(format!("{seconds} s, {placed} orders tried"));
            progress.set_position(begin.elapsed().as_secs().min(seconds));
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        progress.finish_and_clear();
    }

    fn print(&self, took: Duration) {
        let outcomes = self.outcomes.borrow();
        let seconds = took.as_secs_f64();
        let count = |fates: &mut dyn Iterator<Item = Outcome>| {
            let mut counts = [0_u64; 3];
            fates.for_each(|outcome| counts[outcome as usize] += 1);
            format!(
                "{} acknowledged ({:.0}/s), {} failed, {} with unknown outcome",
                counts[0],
                counts[0] as f64 / seconds,
                counts[1],
                counts[2]
            )
        };
        println!("shop: orders: {}", count(&mut outcomes.placed.values().copied()));
        println!("      payments: {}", count(&mut outcomes.payments.values().map(|(_, outcome)| *outcome)));
        println!(
            "      {} orders cancelled, sums checked {} times, worst outage {:.2} s",
            outcomes.cancelled.len(),
            outcomes.sum_checks,
            outcomes.worst_gap.as_secs_f64()
        );
        for (why, times) in &outcomes.reasons {
            println!("      {times} x {why}");
        }
    }

    /// Checks all invariants after the clients have stopped.
    async fn verify(&self) -> Result<(), Failure> {
        let deadline = Instant::now() + FINAL_READS_TIMEOUT;
        let mut node = 0;
        loop {
            if let Some(session) = self.nodes.connect(&mut node).await
                && let Ok(state) = session.transact(READ_ONLY, FinalState::read).await
            {
                return state.check(&self.outcomes.borrow());
            }
            if Instant::now() > deadline {
                return Err(Failure::new("the final read got no response, so nothing was checked"));
            }
        }
    }
}

/// The tables at the end.
struct FinalState {
    /// Item, first stock, stock.
    items: Vec<(i32, i64, i64)>,
    /// Customer, first credit, credit.
    customers: Vec<(i32, i64, i64)>,
    orders: BTreeMap<i64, Order>,
    /// By the payment's id: order and amount.
    payments: BTreeMap<i64, (i64, i64)>,
}

struct Order {
    customer: i32,
    item: i32,
    quantity: i64,
    total: i64,
    state: String,
}

impl FinalState {
    async fn read(session: &Session) -> Result<FinalState, Stop> {
        let triple = |row: &Vec<String>| Ok::<_, Stop>((number(row, 0)?, number(row, 1)?, number(row, 2)?));
        let items = session.query("SELECT id, first_stock, stock FROM shop_items").await?;
        let customers = session.query("SELECT id, first_credit, credit FROM shop_customers").await?;
        let orders = session.query("SELECT id, customer, item, quantity, total, state FROM shop_orders").await?;
        let payments = session.query("SELECT id, order_id, amount FROM shop_payments").await?;
        let order = |row: &Vec<String>| {
            let (customer, item) = (number(row, 1)?, number(row, 2)?);
            let (quantity, total, state) = (number(row, 3)?, number(row, 4)?, row[5].clone());
            Ok::<_, Stop>((number(row, 0)?, Order { customer, item, quantity, total, state }))
        };
        let payment = |row: &Vec<String>| Ok::<_, Stop>((number(row, 0)?, (number(row, 1)?, number(row, 2)?)));
        Ok(FinalState {
            items: items.rows.iter().map(triple).collect::<Result<_, _>>()?,
            customers: customers.rows.iter().map(triple).collect::<Result<_, _>>()?,
            orders: orders.rows.iter().map(order).collect::<Result<_, _>>()?,
            payments: payments.rows.iter().map(payment).collect::<Result<_, _>>()?,
        })
    }

    fn check(&self, outcomes: &Outcomes) -> Result<(), Failure> {
        let mut ordered: BTreeMap<i32, i64> = BTreeMap::new();
        for order in self.orders.values().filter(|order| order.state != "cancelled") {
            *ordered.entry(order.item).or_default() += order.quantity;
        }
        for (item, first, stock) in &self.items {
            let ordered = ordered.get(item).copied().unwrap_or(0);
            if *stock < 0 || first - stock != ordered {
                return Err(violation(format!(
                    "of {first} pieces of item {item} {ordered} are ordered and {stock} are left"
                )));
            }
        }
        let mut paid: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
        let mut spent: BTreeMap<i32, i64> = BTreeMap::new();
        for (id, (order, amount)) in &self.payments {
            let Some(what) = self.orders.get(order) else {
                return Err(violation(format!("payment {id} is for order {order}, which does not exist")));
            };
            paid.entry(*order).or_default().push(*amount);
            *spent.entry(what.customer).or_default() += amount;
        }
        for (id, order) in &self.orders {
            let paid = paid.get(id).map_or(&[][..], Vec::as_slice);
            let right = if order.state == "paid" { paid == [order.total] } else { paid.is_empty() };
            if !right {
                return Err(violation(format!(
                    "order {id} of {} is {} and its payments are {paid:?}",
                    order.total, order.state
                )));
            }
        }
        for (customer, first, credit) in &self.customers {
            let spent = spent.get(customer).copied().unwrap_or(0);
            if *credit < 0 || first - credit != spent {
                return Err(violation(format!("customer {customer} had {first}, paid {spent} and has {credit}")));
            }
        }
        self.check_outcomes(outcomes)?;
        let sold_out = self.items.iter().filter(|(_, _, stock)| *stock == 0).count();
        println!(
            "shop: checked {} orders and {} payments; {sold_out} items are sold out: all consistent",
            self.orders.len(),
            self.payments.len()
        );
        Ok(())
    }

    fn check_outcomes(&self, outcomes: &Outcomes) -> Result<(), Failure> {
        let wrong =
            |is_there: bool, outcome: Outcome| (outcome == Outcome::Ok) != is_there && outcome != Outcome::Unknown;
        for (id, outcome) in &outcomes.placed {
            if wrong(self.orders.contains_key(id), *outcome) {
                return Err(violation(format!("order {id} was reported as {outcome:?}")));
            }
        }
        for (id, (order, outcome)) in &outcomes.payments {
            if wrong(self.payments.contains_key(id), *outcome) {
                return Err(violation(format!("payment {id} of order {order} was reported as {outcome:?}")));
            }
        }
        for (id, _) in outcomes.cancelled.iter().filter(|(_, outcome)| **outcome == Outcome::Ok) {
            if self.orders.get(id).is_none_or(|order| order.state != "cancelled") {
                return Err(violation(format!("order {id} was cancelled, and is not")));
            }
        }
        Ok(())
    }
}
