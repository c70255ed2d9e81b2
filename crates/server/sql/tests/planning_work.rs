//! The work of planning grows in proportion to the statement.

use crate::allocations::allocated_bytes;
use crate::support::{block_on, new_session, run};

/// The bytes by which 60 partial indexes increase the allocations for planning a scan with this condition.
fn work_of_partial_indexes(condition: &str) -> usize {
    block_on(async {
        let mut session = new_session().await;
        run(&mut session, "CREATE TABLE plain (a int, b int, c int); CREATE TABLE indexed (LIKE plain)").await.unwrap();
        for n in 0..30 {
            for column in ["a", "b"] {
                run(&mut session, &format!("CREATE INDEX ON indexed (c) WHERE {column} = {n}")).await.unwrap();
            }
        }
        run(&mut session, "EXPLAIN TABLE plain; EXPLAIN TABLE indexed").await.unwrap();
        let mut work = Vec::new();
        for table in ["plain", "indexed"] {
            let before = allocated_bytes();
            run(&mut session, &format!("EXPLAIN SELECT * FROM {table} WHERE {condition}")).await.unwrap();
            work.push(allocated_bytes() - before);
        }
        work[1].saturating_sub(work[0])
    })
}

#[test]
fn unions_of_partial_indexes_cost_the_same_for_each_condition() {
    for term in ["(a = {n} OR b = {n})", "a IN (0, 1 + {n})"] {
        let [few, many] = [50, 200].map(|count: u32| {
            let terms: Vec<String> = (0..count).map(|n| term.replace("{n}", &n.to_string())).collect();
            work_of_partial_indexes(&terms.join(" AND "))
        });
        // Linear work grows by a factor of 4, and quadratic work by 16.
        assert!(few < many && many < 8 * few, "{term}: {many} bytes against {few}");
    }
}
