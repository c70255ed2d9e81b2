//! The consistency conditions of TPC-C (clause 3.3.2). Condition 11 is left out: it holds only until the first delivery.

use tokio_postgres::Client;

use crate::Error;
use crate::session::READ_ONLY;

/// What must hold, and a query for the rows that violate it.
const CONDITIONS: [(&str, &str); 9] = [
    (
        "a warehouse's balance is the sum of its districts' balances",
        "SELECT w_id, sum(amount) FROM (SELECT w_id, w_ytd AS amount FROM tpcc_warehouse
             UNION ALL SELECT d_w_id, -d_ytd FROM tpcc_district) AS balances
         GROUP BY w_id HAVING sum(amount) <> 0",
    ),
    (
        "a district's next order id follows its last order and its last new order",
        "SELECT 1 FROM tpcc_district
         WHERE d_next_o_id - 1 IS DISTINCT FROM (SELECT max(o_id) FROM tpcc_order WHERE o_w_id = d_w_id AND o_d_id = d_id)
            OR d_next_o_id - 1 <> (SELECT max(no_o_id) FROM tpcc_new_order WHERE no_w_id = d_w_id AND no_d_id = d_id)",
    ),
    (
        "a district's new orders have consecutive ids",
        "SELECT 1 FROM tpcc_new_order GROUP BY no_w_id, no_d_id HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*)",
    ),
    (
        "an order is a new order exactly while it has no carrier",
        "SELECT 1 FROM tpcc_order FULL JOIN tpcc_new_order ON no_w_id = o_w_id AND no_d_id = o_d_id AND no_o_id = o_id
         WHERE o_id IS NULL OR (o_carrier_id IS NULL) <> (no_o_id IS NOT NULL)",
    ),
    (
        "an order has as many lines as it says, and they are delivered exactly if it has a carrier",
        "SELECT 1 FROM tpcc_order FULL JOIN (
             SELECT ol_w_id, ol_d_id, ol_o_id, count(*) AS lines, count(ol_delivery_d) AS delivered
             FROM tpcc_order_line GROUP BY 1, 2, 3
         ) AS counts ON ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id
         WHERE o_ol_cnt IS DISTINCT FROM lines OR delivered <> CASE WHEN o_carrier_id IS NULL THEN 0 ELSE lines END",
    ),
    (
        "a district's balance is the sum of its payments",
        "SELECT 1 FROM (SELECT d_w_id, d_id, d_ytd AS amount FROM tpcc_district
             UNION ALL SELECT h_w_id, h_d_id, -h_amount FROM tpcc_history) AS balances
         GROUP BY d_w_id, d_id HAVING sum(amount) <> 0",
    ),
    (
        "a customer has paid the sum of its payments",
        "SELECT 1 FROM (SELECT c_w_id, c_d_id, c_id, c_ytd_payment AS amount FROM tpcc_customer
             UNION ALL SELECT h_c_w_id, h_c_d_id, h_c_id, -h_amount FROM tpcc_history) AS payments
         GROUP BY c_w_id, c_d_id, c_id HAVING sum(amount) <> 0",
    ),
    (
        "a customer's balance and payments add up to its delivered orders",
        "SELECT 1 FROM (SELECT c_w_id, c_d_id, c_id, c_balance + c_ytd_payment AS amount FROM tpcc_customer
             UNION ALL SELECT o_w_id, o_d_id, o_c_id, -ol_amount
             FROM tpcc_order JOIN tpcc_order_line ON ol_w_id = o_w_id AND ol_d_id = o_d_id AND ol_o_id = o_id
             WHERE ol_delivery_d IS NOT NULL AND ol_amount <> 0) AS balances
         GROUP BY c_w_id, c_d_id, c_id HAVING sum(amount) <> 0",
    ),
    (
        "the stock counts every line that was ordered after the load",
        "SELECT 1 WHERE (SELECT sum(s_order_cnt) FROM tpcc_stock)
             <> (SELECT count(*) FROM tpcc_order_line WHERE ol_o_id > (SELECT max(c_id) FROM tpcc_customer))",
    ),
];

/// Checks all conditions at one snapshot.
pub async fn check(client: &Client) -> Result<(), Error> {
    client.batch_execute(READ_ONLY).await?;
    for (condition, violations) in CONDITIONS {
        let row = client.query_one(&format!("SELECT count(*) FROM ({violations}) AS v"), &[]).await?;
        let count: i64 = row.try_get(0)?;
        if count > 0 {
            return Err(Error::Violation(format!("{count} rows break the condition that {condition}")));
        }
    }
    Ok(client.batch_execute("COMMIT").await?)
}
