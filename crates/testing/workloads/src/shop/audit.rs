//! Compares the shop's tables with each other, and with what the clients were told.

use std::collections::BTreeMap;

use checker::Outcome;

use crate::Error;
use crate::session::{READ_ONLY, Session, Stop, number};

/// The outcomes that the clients were given.
#[derive(Default)]
pub struct Outcomes {
    pub placed: BTreeMap<i64, Outcome>,
    /// By the payment's id, with its order.
    pub payments: BTreeMap<i64, (i64, Outcome)>,
    pub cancelled: BTreeMap<i64, Outcome>,
}

/// The tables at the end.
pub struct FinalState {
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
    pub async fn read(session: &Session) -> Result<FinalState, Stop> {
        let triple = |row: &Vec<String>| Ok::<_, Stop>((number(row, 0)?, number(row, 1)?, number(row, 2)?));
        session.query(READ_ONLY).await?;
        let items = session.query("SELECT id, first_stock, stock FROM shop_items").await?;
        let customers = session.query("SELECT id, first_credit, credit FROM shop_customers").await?;
        let orders = session.query("SELECT id, customer, item, quantity, total, state FROM shop_orders").await?;
        let payments = session.query("SELECT id, order_id, amount FROM shop_payments").await?;
        session.query("COMMIT").await?;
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

    /// Returns what was checked.
    pub fn check(&self, outcomes: &Outcomes) -> Result<String, Error> {
        self.check_stock()?;
        self.check_payments()?;
        self.check_outcomes(outcomes)?;
        let (orders, payments) = (self.orders.len(), self.payments.len());
        let sold_out = self.items.iter().filter(|(_, _, stock)| *stock == 0).count();
        Ok(format!(
            "shop: checked {orders} orders and {payments} payments; {sold_out} items are sold out: all consistent"
        ))
    }

    fn check_stock(&self) -> Result<(), Error> {
        let mut ordered: BTreeMap<i32, i64> = BTreeMap::new();
        for order in self.orders.values().filter(|order| order.state != "cancelled") {
            *ordered.entry(order.item).or_default() += order.quantity;
        }
        for (item, first, stock) in &self.items {
            let ordered = ordered.get(item).copied().unwrap_or(0);
            if *stock < 0 || first - stock != ordered {
                return Err(Error::Violation(format!(
                    "of {first} pieces of item {item} {ordered} are ordered and {stock} are left"
                )));
            }
        }
        Ok(())
    }

    fn check_payments(&self) -> Result<(), Error> {
        let mut paid: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
        let mut spent: BTreeMap<i32, i64> = BTreeMap::new();
        for (id, (order, amount)) in &self.payments {
            let Some(what) = self.orders.get(order) else {
                return Err(Error::Violation(format!("payment {id} is for order {order}, which does not exist")));
            };
            paid.entry(*order).or_default().push(*amount);
            *spent.entry(what.customer).or_default() += amount;
        }
        for (id, order) in &self.orders {
            let paid = paid.get(id).map_or(&[][..], Vec::as_slice);
            let right = if order.state == "paid" { paid == [order.total] } else { paid.is_empty() };
            if !right {
                return Err(Error::Violation(format!(
                    "order {id} of {} is {} and its payments are {paid:?}",
                    order.total, order.state
                )));
            }
        }
        for (customer, first, credit) in &self.customers {
            let spent = spent.get(customer).copied().unwrap_or(0);
            if *credit < 0 || first - credit != spent {
                return Err(Error::Violation(format!(
                    "customer {customer} had {first}, paid {spent} and has {credit}"
                )));
            }
        }
        Ok(())
    }

    fn check_outcomes(&self, outcomes: &Outcomes) -> Result<(), Error> {
        let wrong = |is_there: bool, outcome: Outcome| (outcome == Outcome::Ok) != is_there && outcome != Outcome::Info;
        for (id, outcome) in &outcomes.placed {
            if wrong(self.orders.contains_key(id), *outcome) {
                return Err(Error::Violation(format!("order {id} was reported as {outcome:?}")));
            }
        }
        for (id, (order, outcome)) in &outcomes.payments {
            if wrong(self.payments.contains_key(id), *outcome) {
                return Err(Error::Violation(format!("payment {id} of order {order} was reported as {outcome:?}")));
            }
        }
        for (id, _) in outcomes.cancelled.iter().filter(|(_, outcome)| **outcome == Outcome::Ok) {
            if self.orders.get(id).is_none_or(|order| order.state != "cancelled") {
                return Err(Error::Violation(format!("order {id} was cancelled, and is not")));
            }
        }
        Ok(())
    }
}
