//! The inputs of the five TPC-C transactions, in the standard mix. An input is kept for the retries of its transaction.

use super::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    NewOrder,
    Payment,
    OrderStatus,
    Delivery,
    StockLevel,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::NewOrder => "new-order",
            Kind::Payment => "payment",
            Kind::OrderStatus => "order-status",
            Kind::Delivery => "delivery",
            Kind::StockLevel => "stock-level",
        }
    }
}

pub enum Input {
    NewOrder { district: i32, customer: i32, lines: Vec<Line> },
    Payment { district: i32, customer: Customer, cents: i32 },
    OrderStatus { customer: Customer },
    Delivery { carrier: i32 },
    StockLevel { district: i32, threshold: i32 },
}

pub struct Line {
    pub item: i32,
    pub supplier: i32,
    pub quantity: i32,
}

pub struct Customer {
    pub warehouse: i32,
    pub district: i32,
    pub by: Lookup,
}

pub enum Lookup {
    Id(i32),
    LastName(String),
}

impl Input {
    /// The next transaction of a terminal at the warehouse `home`.
    pub fn choose(random: &mut Random, home: i32) -> Input {
        let district = random.district();
        match random.between(1, 100) {
            ..=45 => Input::NewOrder { district, customer: random.customer(), lines: lines(random, home) },
            46..=88 => {
                let is_remote = random.percent(15) && random.size.warehouses > 1;
                let at = if is_remote { (random.remote_warehouse(home), random.district()) } else { (home, district) };
                Input::Payment { district, customer: customer(random, at), cents: random.between(100, 500_000) }
            }
            89..=92 => Input::OrderStatus { customer: customer(random, (home, district)) },
            93..=96 => Input::Delivery { carrier: random.between(1, 10) },
            _ => Input::StockLevel { district, threshold: random.between(10, 20) },
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Input::NewOrder { .. } => Kind::NewOrder,
            Input::Payment { .. } => Kind::Payment,
            Input::OrderStatus { .. } => Kind::OrderStatus,
            Input::Delivery { .. } => Kind::Delivery,
            Input::StockLevel { .. } => Kind::StockLevel,
        }
    }
}

/// The lines of an order, in key order so that orders do not deadlock. One order in 100 ends with an item that does not exist.
fn lines(random: &mut Random, home: i32) -> Vec<Line> {
    let mut lines: Vec<Line> = (0..random.between(5, 15))
        .map(|_| Line {
            item: random.item(),
            supplier: if random.percent(1) { random.remote_warehouse(home) } else { home },
            quantity: random.between(1, 10),
        })
        .collect();
    lines.sort_by_key(|line| (line.supplier, line.item));
    if random.percent(1)
        && let Some(last) = lines.last_mut()
    {
        last.item = random.size.items + 1;
    }
    lines
}

fn customer(random: &mut Random, (warehouse, district): (i32, i32)) -> Customer {
    let by = if random.percent(60) { Lookup::LastName(random.last_name()) } else { Lookup::Id(random.customer()) };
    Customer { warehouse, district, by }
}
