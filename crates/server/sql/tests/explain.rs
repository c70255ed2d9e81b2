//! EXPLAIN (FORMAT JSON), and EXPLAIN (DISTRIBUTED).

use crate::support::{connect, must, new_session, run, server};
use serde_json::Value;
use sql::session::Session;

async fn explain(session: &mut Session, text: &str) -> String {
    let answer = must(session, text).await;
    assert_eq!((answer.fields[0].ty, answer.rows.len()), (types::SqlType::JSON, 1));
    answer.rows[0][0].clone().expect("a plan")
}

/// What PostgreSQL 15 says, to the letter.
const UPDATE: &str = r#"[
  {
    "Plan": {
      "Node Type": "ModifyTable",
      "Operation": "Update",
      "Parallel Aware": false,
      "Async Capable": false,
      "Relation Name": "big",
      "Alias": "big",
      "Plans": [
        {
          "Node Type": "Index Scan",
          "Parent Relationship": "Outer",
          "Parallel Aware": false,
          "Async Capable": false,
          "Scan Direction": "Forward",
          "Index Name": "big_pkey",
          "Relation Name": "big",
          "Alias": "big",
          "Index Cond": "(a = 1)"
        }
      ]
    }
  }
]"#;

#[tokio::test(start_paused = true)]
async fn plans_as_json() {
    let mut session = new_session().await;
    run(&mut session, "CREATE TABLE big (a int PRIMARY KEY, b int, c text)").await.unwrap();
    run(&mut session, "INSERT INTO big VALUES (1, 1, 'x'), (2, 1, 'y\"')").await.unwrap();
    assert_eq!(
        explain(&mut session, "EXPLAIN (FORMAT JSON, COSTS OFF) UPDATE big SET b = 3 WHERE a = 1").await,
        UPDATE
    );

    let query = "EXPLAIN (FORMAT JSON, ANALYZE, VERBOSE) WITH w AS MATERIALIZED (SELECT random() AS r)
        SELECT c, count(*) FROM big CROSS JOIN w WHERE c <> 'a\"b' GROUP BY c ORDER BY c DESC";
    let text = explain(&mut session, query).await;
    let all: Value = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
    assert!(all[0]["Planning Time"].is_number() && all[0]["Execution Time"].is_number());
    let mut nodes = Vec::new();
    gather(&all[0]["Plan"], &mut nodes);
    let find =
        |node: &str| *nodes.iter().find(|found| found["Node Type"] == node).unwrap_or_else(|| panic!("{node}: {text}"));
    assert_eq!(find("Sort")["Sort Key"], serde_json::json!(["big.c DESC"]));
    let aggregate = find("Aggregate");
    assert_eq!((&aggregate["Strategy"], &aggregate["Group Key"][0]), (&"Hashed".into(), &"big.c".into()));
    assert_eq!((aggregate["Actual Rows"].as_u64(), aggregate["Actual Loops"].as_u64()), (Some(2), Some(1)));
    assert!(find("Seq Scan")["Filter"].as_str().is_some_and(|filter| filter.contains("'a\"b'")));
    assert!(nodes.iter().any(|node| node["Subplan Name"] == "CTE w" && node["Parent Relationship"] == "InitPlan"));
}

#[tokio::test(start_paused = true)]
async fn distributed_shows_what_the_ranges_do_for_each_scan() {
    let mut session = connect(&server(Vec::new()).await).await;
    run(&mut session, "CREATE TABLE t (id int PRIMARY KEY, v int)").await.unwrap();
    for (query, steps) in [
        ("SELECT sum(v) FROM t WHERE v > 1", &["scan, filter, partial aggregate"][..]),
        ("SELECT id FROM t ORDER BY v LIMIT 3", &["scan, top-n"]),
        ("SELECT array_agg(v) FROM t WHERE md5(v::text) > 'a'", &["scan"]),
        ("SELECT * FROM t a JOIN t b ON b.id = a.v WHERE a.id = 1", &["lookup", "lookup"]),
    ] {
        let rows = run(&mut session, &format!("EXPLAIN (DISTRIBUTED) {query}")).await.unwrap().rows;
        let lines = rows.iter().flatten().flatten();
        let shown: Vec<&str> = lines.filter_map(|line| line.strip_prefix("Fragment on t using t_pkey: ")).collect();
        assert_eq!(shown, steps, "{query}");
    }
    let text = explain(&mut session, "EXPLAIN (ANALYZE, DISTRIBUTED, FORMAT JSON) SELECT count(*) FROM t").await;
    let all: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(all[0]["Fragments"][0]["Steps"], serde_json::json!(["scan", "partial aggregate"]));
    assert!(all[0]["Range Requests"].as_u64() >= Some(1), "{text}");
}

fn gather<'v>(node: &'v Value, nodes: &mut Vec<&'v Value>) {
    nodes.push(node);
    node["Plans"].as_array().into_iter().flatten().for_each(|input| gather(input, nodes));
}
