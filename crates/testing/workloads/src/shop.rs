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

mod audit;

use std::cell::{Cell, RefCell};

use checker::Outcome;
use futures::future::try_join_all;
use rand::{Rng, SeedableRng, rngs::StdRng};

use self::audit::{FinalState, Outcomes};
use crate::report::Recorder;
use crate::session::{READ_ONLY, SERIALIZABLE, Session, Stop, create_tables, is_missing_table, number};
use crate::{Control, Error, Report, Servers};

const FIRST_CREDIT: i64 = 100_000;

/// Ids of orders and payments are random numbers below this, so that they spread over ranges.
const IDS: i64 = 1 << 62;

const TABLES: &str = "DROP TABLE IF EXISTS shop_payments, shop_orders, shop_items, shop_customers;
    CREATE TABLE shop_items (id int PRIMARY KEY, price bigint NOT NULL, first_stock bigint NOT NULL, stock bigint NOT NULL);
    CREATE TABLE shop_customers (id int PRIMARY KEY, first_credit bigint NOT NULL, credit bigint NOT NULL);
    CREATE TABLE shop_orders (id bigint PRIMARY KEY, customer int NOT NULL REFERENCES shop_customers,
        item int NOT NULL REFERENCES shop_items, quantity bigint NOT NULL, total bigint NOT NULL, state text NOT NULL);
    CREATE TABLE shop_payments (id bigint PRIMARY KEY, order_id bigint NOT NULL REFERENCES shop_orders, amount bigint NOT NULL);
    CREATE INDEX ON shop_payments (order_id)";

#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub struct Size {
    /// Number of items
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(2..=1_000_000_000))]
    pub items: u32,
    /// Pieces of each item
    #[arg(long, default_value_t = 5000)]
    pub stock: u32,
    /// Number of customers, each with a credit of 100,000
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(2..=1_000_000_000))]
    pub customers: u32,
}

#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub struct Options {
    /// Concurrent connections
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..))]
    pub clients: u32,
    /// Seed of the orders and payments
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Returns a sentence that says what was created.
pub async fn init(servers: &Servers, Size { items, stock, customers }: Size) -> Result<String, Error> {
    let quarters = [IDS / 4, IDS / 2, IDS / 4 * 3].map(|id| format!("({id})")).join(", ");
    let statements = [
        TABLES.to_owned(),
        format!(
            "INSERT INTO shop_items SELECT id, 5 + id % 7, {stock}, {stock} FROM generate_series(0, {items} - 1) id"
        ),
        format!(
            "INSERT INTO shop_customers SELECT id, {FIRST_CREDIT}, {FIRST_CREDIT} FROM generate_series(0, {customers} - 1) id"
        ),
        format!("ALTER TABLE shop_items SPLIT AT VALUES ({})", items / 2),
        format!("ALTER TABLE shop_customers SPLIT AT VALUES ({})", customers / 2),
        format!("ALTER TABLE shop_orders SPLIT AT VALUES {quarters}"),
        format!("ALTER TABLE shop_payments SPLIT AT VALUES {quarters}"),
    ];
    let is_split = create_tables(&servers.connect().await?, &statements).await?;
    let split = if is_split { ", each table split into ranges" } else { "" };
    Ok(format!("shop: {items} items with {stock} pieces each, {customers} customers{split}"))
}

pub async fn run(servers: &Servers, options: Options, control: &Control) -> Result<Report, Error> {
    let (items, customers) = count_items_and_customers(servers).await?;
    let shop = Shop {
        servers,
        control,
        items,
        customers,
        recorder: RefCell::new(Recorder::start(control)),
        outcomes: RefCell::default(),
        open_orders: RefCell::default(),
        sum_checks: Cell::new(0),
    };
    try_join_all((0..options.clients).map(|number| shop.client(number, options.seed))).await?;
    let (tally, outcomes) = (shop.recorder.into_inner().finish(), shop.outcomes.into_inner());
    let (cancelled, sum_checks) = (outcomes.cancelled.len(), shop.sum_checks.get());
    let details = vec![format!("shop: {cancelled} orders cancelled, sums checked {sum_checks} times")];
    let verdict = servers.finally(FinalState::read).await.and_then(|state| state.check(&outcomes));
    Ok(Report { workload: "shop".to_owned(), tally, details, verdict })
}

async fn count_items_and_customers(servers: &Servers) -> Result<(i32, i32), Error> {
    const COUNTS: &str = "SELECT (SELECT count(*) FROM shop_items)::int, (SELECT count(*) FROM shop_customers)::int";
    let unusable = |why: &str| Error::Failed(format!("{why}: run `cairn workload init shop` first"));
    let row = match servers.connect().await?.query_one(COUNTS, &[]).await {
        Err(error) if is_missing_table(&error) => return Err(unusable("the shop tables do not exist")),
        row => row?,
    };
    match (row.try_get(0)?, row.try_get(1)?) {
        (items @ 1.., customers @ 1..) => Ok((items, customers)),
        _ => Err(unusable("the shop has no items or no customers")),
    }
}

/// The state of a run. One task polls all clients, since they only wait for the server.
struct Shop<'a> {
    servers: &'a Servers,
    control: &'a Control,
    items: i32,
    customers: i32,
    recorder: RefCell<Recorder<'a>>,
    outcomes: RefCell<Outcomes>,
    /// Orders that may still be placed and not paid.
    open_orders: RefCell<Vec<i64>>,
    sum_checks: Cell<u64>,
}

impl Shop<'_> {
    async fn client(&self, number: u32, seed: u64) -> Result<(), Error> {
        let mut rng = StdRng::seed_from_u64(seed << 16 | u64::from(number));
        let mut link = self.servers.link(number);
        while !self.control.is_over() {
            let Some(session) = link.session().await else { continue };
            match rng.random_range(0..100) {
                0..50 => self.place(session, &mut rng).await,
                50..85 => self.pay(session, &mut rng).await,
                85..95 => self.cancel(session, &mut rng).await,
                _ => self.check_sums(session).await?,
            }
        }
        Ok(())
    }

    async fn place(&self, session: &Session, rng: &mut StdRng) {
        let id = rng.random_range(0..IDS);
        // The item on sale is the hot row.
        let item = if rng.random_bool(0.5) { 0 } else { rng.random_range(0..self.items) };
        let (customer, quantity) = (rng.random_range(0..self.customers), rng.random_range(1..=3));
        let placed = session
            .in_block(SERIALIZABLE, async {
                let take = format!(
                    "UPDATE shop_items SET stock = stock - {quantity} WHERE id = {item} AND stock >= {quantity} RETURNING price"
                );
                let taken = session.query(&take).await?;
                let Some(price) = taken.rows.first() else { return Err(Stop::RolledBack) };
                let total = number::<i64>(price, 0)? * quantity;
                let order = format!(
                    "INSERT INTO shop_orders VALUES ({id}, {customer}, {item}, {quantity}, {total}, 'placed')"
                );
                session.query(&order).await.map(|_| ())
            })
            .await;
        let outcome = self.recorder.borrow_mut().record(&placed);
        self.outcomes.borrow_mut().placed.insert(id, outcome);
        if outcome != Outcome::Fail {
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
            .in_block(SERIALIZABLE, async {
                let find = format!(
                    "SELECT customer, total FROM shop_orders WHERE id = {order} AND state = 'placed' FOR UPDATE"
                );
                let found = session.query(&find).await?;
                let Some(row) = found.rows.first() else { return Err(Stop::RolledBack) };
                let (customer, total): (i32, i64) = (number(row, 0)?, number(row, 1)?);
                let take = format!(
                    "UPDATE shop_customers SET credit = credit - {total} WHERE id = {customer} AND credit >= {total}"
                );
                if session.query(&take).await?.affected == 0 {
                    return Err(Stop::RolledBack);
                }
                session.query(&format!("INSERT INTO shop_payments VALUES ({id}, {order}, {total})")).await?;
                session.query(&format!("UPDATE shop_orders SET state = 'paid' WHERE id = {order}")).await.map(|_| ())
            })
            .await;
        let outcome = self.recorder.borrow_mut().record(&paid);
        self.outcomes.borrow_mut().payments.insert(id, (order, outcome));
    }

    async fn cancel(&self, session: &Session, rng: &mut StdRng) {
        let Some(order) = self.open_order(rng) else { return };
        let cancelled = session
            .in_block(SERIALIZABLE, async {
                let find = format!(
                    "UPDATE shop_orders SET state = 'cancelled' WHERE id = {order} AND state = 'placed' RETURNING item, quantity"
                );
                let found = session.query(&find).await?;
                let Some(row) = found.rows.first() else { return Err(Stop::RolledBack) };
                let (item, quantity): (i32, i64) = (number(row, 0)?, number(row, 1)?);
                let give = format!("UPDATE shop_items SET stock = stock + {quantity} WHERE id = {item}");
                session.query(&give).await.map(|_| ())
            })
            .await;
        let outcome = self.recorder.borrow_mut().record(&cancelled);
        if outcome != Outcome::Fail {
            self.outcomes.borrow_mut().cancelled.insert(order, outcome);
        }
    }

    /// Checks the sums at one snapshot.
    async fn check_sums(&self, session: &Session) -> Result<(), Error> {
        let seen = session
            .in_block::<_, Stop>(READ_ONLY, async {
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
        self.sum_checks.update(|count| count + 1);
        if stock < 0 || taken + ordered != 0 {
            return Err(Error::Violation(format!(
                "{ordered} pieces are ordered and the stock changed by {taken}; the least is {stock}"
            )));
        }
        if credit < 0 || spent + paid != 0 {
            return Err(Error::Violation(format!(
                "{paid} is paid and the credit changed by {spent}; the least is {credit}"
            )));
        }
        Ok(())
    }
}
