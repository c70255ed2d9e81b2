//! A TPC-C terminal: one connection that runs the five transactions (clauses 2.4 to 2.8) with prepared statements.

use std::collections::BTreeMap;

use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Row, Statement};

use super::input::{Customer, Input, Line, Lookup};
use super::random::DISTRICTS;
use crate::Error;
use crate::session::{READ_ONLY, SERIALIZABLE};

pub struct Terminal {
    client: Client,
    home: i32,
    prepared: BTreeMap<&'static str, Statement>,
}

/// Why an attempt did not commit.
enum Abort {
    /// The order names an item that does not exist. The specification counts this rollback as a completed transaction.
    UnknownItem,
    /// A row of the initial population is missing.
    NoRow(&'static str),
    Database(tokio_postgres::Error),
}

impl From<tokio_postgres::Error> for Abort {
    fn from(error: tokio_postgres::Error) -> Abort {
        Abort::Database(error)
    }
}

type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

impl Terminal {
    pub fn new(client: Client, home: i32) -> Terminal {
        Terminal { client, home, prepared: BTreeMap::new() }
    }

    /// Runs a transaction until it completes, and returns how often it was retried after a conflict.
    pub async fn run(&mut self, input: &Input) -> Result<u64, Error> {
        let mut retries = 0;
        loop {
            match self.attempt(input).await {
                Ok(()) => return Ok(retries),
                Err(Abort::UnknownItem) => return self.roll_back().await.map(|()| retries),
                Err(Abort::Database(error)) if is_conflict(&error) => self.roll_back().await?,
                Err(Abort::Database(error)) => return Err(error.into()),
                Err(Abort::NoRow(sql)) => {
                    return Err(Error::Failed(format!("the database is incomplete: no row for {sql}")));
                }
            }
            retries += 1;
        }
    }

    async fn roll_back(&self) -> Result<(), Error> {
        Ok(self.client.batch_execute("ROLLBACK").await?)
    }

    async fn attempt(&mut self, input: &Input) -> Result<(), Abort> {
        let is_query = matches!(input, Input::OrderStatus { .. } | Input::StockLevel { .. });
        self.client.batch_execute(if is_query { READ_ONLY } else { SERIALIZABLE }).await?;
        match input {
            Input::NewOrder { district, customer, lines } => self.new_order(*district, *customer, lines).await?,
            Input::Payment { district, customer, cents } => self.payment(*district, customer, *cents).await?,
            Input::OrderStatus { customer } => self.order_status(customer).await?,
            Input::Delivery { carrier } => {
                for district in 1..=DISTRICTS {
                    self.deliver(district, *carrier).await?;
                }
            }
            Input::StockLevel { district, threshold } => self.stock_level(*district, *threshold).await?,
        }
        Ok(self.client.batch_execute("COMMIT").await?)
    }

    async fn new_order(&mut self, district: i32, customer: i32, lines: &[Line]) -> Result<(), Abort> {
        let home = self.home;
        let sql = "UPDATE tpcc_district SET d_next_o_id = d_next_o_id + 1 WHERE d_w_id = $1 AND d_id = $2
                   RETURNING d_next_o_id - 1, d_tax";
        let order: i32 = self.row(sql, &[&home, &district]).await?.try_get(0)?;
        self.row("SELECT w_tax FROM tpcc_warehouse WHERE w_id = $1", &[&home]).await?;
        let sql =
            "SELECT c_discount, c_last, c_credit FROM tpcc_customer WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3";
        self.row(sql, &[&home, &district, &customer]).await?;
        let (count, all_local) = (lines.len() as i32, i32::from(lines.iter().all(|line| line.supplier == home)));
        let sql = "INSERT INTO tpcc_order VALUES ($1, $2, $3, $4, now(), NULL, $5, $6)";
        self.rows(sql, &[&home, &district, &order, &customer, &count, &all_local]).await?;
        self.rows("INSERT INTO tpcc_new_order VALUES ($1, $2, $3)", &[&home, &district, &order]).await?;
        for (number, line) in (1..).zip(lines) {
            self.order_line(district, order, number, line).await?;
        }
        Ok(())
    }

    async fn order_line(&mut self, district: i32, order: i32, number: i32, line: &Line) -> Result<(), Abort> {
        let (home, Line { item, supplier, quantity }) = (self.home, line);
        let sql = "SELECT (i_price * 100)::int, i_name, i_data FROM tpcc_item WHERE i_id = $1";
        let price: i32 = self.rows(sql, &[item]).await?.first().ok_or(Abort::UnknownItem)?.try_get(0)?;
        let sql = "UPDATE tpcc_stock
                   SET s_quantity = s_quantity - $3 + CASE WHEN s_quantity - $3 < 10 THEN 91 ELSE 0 END,
                       s_ytd = s_ytd + $3, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + $4
                   WHERE s_w_id = $1 AND s_i_id = $2
                   RETURNING s_data, s_dist_01, s_dist_02, s_dist_03, s_dist_04, s_dist_05, s_dist_06, s_dist_07,
                       s_dist_08, s_dist_09, s_dist_10";
        let stock = self.row(sql, &[supplier, item, quantity, &i32::from(*supplier != home)]).await?;
        let (info, cents): (&str, i32) = (stock.try_get(district as usize)?, price * quantity);
        let sql = "INSERT INTO tpcc_order_line VALUES ($1, $2, $3, $4, $5, $6, NULL, $7, $8::int * 0.01, $9)";
        self.rows(sql, &[&home, &district, &order, &number, item, supplier, quantity, &cents, &info]).await.map(drop)
    }

    async fn payment(&mut self, district: i32, customer: &Customer, cents: i32) -> Result<(), Abort> {
        let home = self.home;
        let sql = "UPDATE tpcc_warehouse SET w_ytd = w_ytd + $2::int * 0.01 WHERE w_id = $1
                   RETURNING w_name, w_street_1, w_street_2, w_city, w_state, w_zip";
        let warehouse_name: String = self.row(sql, &[&home, &cents]).await?.try_get(0)?;
        let sql = "UPDATE tpcc_district SET d_ytd = d_ytd + $3::int * 0.01 WHERE d_w_id = $1 AND d_id = $2
                   RETURNING d_name, d_street_1, d_street_2, d_city, d_state, d_zip";
        let district_name: String = self.row(sql, &[&home, &district, &cents]).await?.try_get(0)?;
        let id = self.customer_id(customer).await?;
        let note = format!("{id} {} {} {district} {home} {cents} ", customer.district, customer.warehouse);
        let sql = "UPDATE tpcc_customer
                   SET c_balance = c_balance - $4::int * 0.01, c_ytd_payment = c_ytd_payment + $4::int * 0.01,
                       c_payment_cnt = c_payment_cnt + 1,
                       c_data = CASE c_credit WHEN 'BC' THEN left($5 || c_data, 500) ELSE c_data END
                   WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3
                   RETURNING c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, c_zip, c_phone, c_since,
                       c_credit, c_credit_lim, c_discount, c_balance";
        self.row(sql, &[&customer.warehouse, &customer.district, &id, &cents, &note]).await?;
        let data = format!("{warehouse_name}    {district_name}");
        let sql = "INSERT INTO tpcc_history VALUES ($1, $2, $3, $4, $5, now(), $6::int * 0.01, $7)";
        self.rows(sql, &[&customer.warehouse, &customer.district, &id, &home, &district, &cents, &data]).await.map(drop)
    }

    async fn order_status(&mut self, customer: &Customer) -> Result<(), Abort> {
        let (Customer { warehouse, district, .. }, id) = (customer, self.customer_id(customer).await?);
        let sql = "SELECT c_balance, c_first, c_middle, c_last FROM tpcc_customer
                   WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3";
        self.row(sql, &[warehouse, district, &id]).await?;
        let sql =
            "SELECT o_id, o_entry_d, o_carrier_id FROM tpcc_order WHERE o_w_id = $1 AND o_d_id = $2 AND o_c_id = $3
                   ORDER BY o_id DESC LIMIT 1";
        let order: i32 = self.row(sql, &[warehouse, district, &id]).await?.try_get(0)?;
        let sql = "SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d FROM tpcc_order_line
                   WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3";
        self.rows(sql, &[warehouse, district, &order]).await.map(drop)
    }

    /// Delivers the oldest new order of a district, if it has one.
    async fn deliver(&mut self, district: i32, carrier: i32) -> Result<(), Abort> {
        let home = self.home;
        let sql = "SELECT no_o_id FROM tpcc_new_order WHERE no_w_id = $1 AND no_d_id = $2
                   ORDER BY no_o_id LIMIT 1 FOR UPDATE";
        let Some(oldest) = self.rows(sql, &[&home, &district]).await?.pop() else { return Ok(()) };
        let order: i32 = oldest.try_get(0)?;
        let sql = "DELETE FROM tpcc_new_order WHERE no_w_id = $1 AND no_d_id = $2 AND no_o_id = $3";
        self.rows(sql, &[&home, &district, &order]).await?;
        let sql =
            "UPDATE tpcc_order SET o_carrier_id = $4 WHERE o_w_id = $1 AND o_d_id = $2 AND o_id = $3 RETURNING o_c_id";
        let customer: i32 = self.row(sql, &[&home, &district, &order, &carrier]).await?.try_get(0)?;
        let sql =
            "UPDATE tpcc_order_line SET ol_delivery_d = now() WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3
                   RETURNING (ol_amount * 100)::int";
        let lines = self.rows(sql, &[&home, &district, &order]).await?;
        let cents = lines.iter().map(|line| line.try_get::<_, i32>(0)).sum::<Result<i32, _>>()?;
        let sql = "UPDATE tpcc_customer SET c_balance = c_balance + $4::int * 0.01, c_delivery_cnt = c_delivery_cnt + 1
                   WHERE c_w_id = $1 AND c_d_id = $2 AND c_id = $3";
        self.rows(sql, &[&home, &district, &customer, &cents]).await.map(drop)
    }

    async fn stock_level(&mut self, district: i32, threshold: i32) -> Result<(), Abort> {
        let home = self.home;
        let sql = "SELECT d_next_o_id FROM tpcc_district WHERE d_w_id = $1 AND d_id = $2";
        let next: i32 = self.row(sql, &[&home, &district]).await?.try_get(0)?;
        let sql =
            "SELECT count(DISTINCT s_i_id) FROM tpcc_order_line JOIN tpcc_stock ON s_w_id = $1 AND s_i_id = ol_i_id
                   WHERE ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id >= $3 AND ol_o_id < $4 AND s_quantity < $5";
        self.row(sql, &[&home, &district, &(next - 20), &next, &threshold]).await.map(drop)
    }

    /// Of the customers with one last name, the specification selects the middle one by first name.
    async fn customer_id(&mut self, customer: &Customer) -> Result<i32, Abort> {
        let name = match &customer.by {
            Lookup::Id(id) => return Ok(*id),
            Lookup::LastName(name) => name,
        };
        let sql = "SELECT c_id FROM tpcc_customer WHERE c_w_id = $1 AND c_d_id = $2 AND c_last = $3 ORDER BY c_first";
        let rows = self.rows(sql, &[&customer.warehouse, &customer.district, name]).await?;
        Ok(rows.get(rows.len().saturating_sub(1) / 2).ok_or(Abort::NoRow(sql))?.try_get(0)?)
    }

    async fn row(&mut self, sql: &'static str, parameters: Parameters<'_>) -> Result<Row, Abort> {
        self.rows(sql, parameters).await?.pop().ok_or(Abort::NoRow(sql))
    }

    async fn rows(&mut self, sql: &'static str, parameters: Parameters<'_>) -> Result<Vec<Row>, Abort> {
        if !self.prepared.contains_key(sql) {
            self.prepared.insert(sql, self.client.prepare(sql).await?);
        }
        Ok(self.client.query(&self.prepared[sql], parameters).await?)
    }
}

fn is_conflict(error: &tokio_postgres::Error) -> bool {
    matches!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE | &SqlState::T_R_DEADLOCK_DETECTED))
}
