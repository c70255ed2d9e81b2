//! Statements whose size would show exponential planning or unbounded recursion.

use crate::support::{block_on, new_session, run};

/// The first value that a query over `link`, in which 1 and 2 refer to each other, returns; or its SQLSTATE.
fn outcome(query: &str) -> String {
    block_on(async {
        let mut session = new_session().await;
        let setup = "CREATE TABLE link (id int PRIMARY KEY, next int); INSERT INTO link VALUES (1, 2), (2, 1)";
        run(&mut session, setup).await.expect("the table is created");
        match run(&mut session, query).await {
            Ok(answer) => answer.rows[0][0].clone().expect("the value is not NULL"),
            Err(error) => error.state().to_owned(),
        }
    })
}

fn chain(tables: usize, join: &str) -> String {
    let joins: String = (2..=tables).map(|n| format!(" {join} link l{n} ON l{n}.id = l{}.next", n - 1)).collect();
    format!("SELECT count(*) FROM link l1{joins}")
}

#[test]
fn long_join_chains_are_planned() {
    assert_eq!(outcome(&chain(200, "JOIN")), "2");
    assert_eq!(outcome(&chain(64, "LEFT JOIN")), "2");
}

#[test]
fn conditions_and_orders_do_not_copy_expressions_at_each_level() {
    let doubled = (0..40)
        .fold("SELECT id::bigint AS a FROM link".to_owned(), |inner, _| format!("SELECT a + a AS a FROM ({inner}) s"));
    assert_eq!(outcome(&format!("SELECT a FROM ({doubled}) s WHERE a > 0 ORDER BY a")), (1_u64 << 40).to_string());
}

#[test]
fn a_long_chain_of_ctes_runs_or_is_refused() {
    let query = |length: usize| {
        let ctes: String = (1..=length).map(|n| format!(", c{n} AS MATERIALIZED (TABLE c{})", n - 1)).collect();
        format!("WITH c0 AS (TABLE link){ctes} SELECT count(*) FROM c{length}")
    };
    assert_eq!(outcome(&query(1000)), "2");
    assert_eq!(outcome(&query(5000)), "54001");
}

#[test]
fn a_from_list_has_a_limit() {
    let tables: Vec<String> = (0..1001).map(|n| format!("link l{n}")).collect();
    assert_eq!(outcome(&format!("SELECT 1 FROM {}", tables.join(", "))), "54001");
}
