//! Searches in spatial indexes.

use super::shapes::{Family, Shapes};
use super::{connect, load, spatial_node};
use crate::process::psql;

const OF_BOTH: [&str; 5] =
    ["x && y", "st_intersects(x, y)", "st_covers(x, y)", "st_coveredby(x, y)", "st_dwithin(x, y, d)"];
const OF_GEOMETRY: [&str; 13] = [
    "x ~ y",
    "x @ y",
    "x ~= y",
    "x = y",
    "x << y",
    "st_contains(x, y)",
    "st_containsproperly(x, y)",
    "st_within(x, y)",
    "st_equals(x, y)",
    "st_touches(x, y)",
    "st_crosses(x, y)",
    "st_overlaps(x, y)",
    "st_expand(y, d) && x",
];

#[tokio::test]
async fn an_index_finds_what_a_scan_finds() {
    let (_folder, node) = spatial_node();
    let client = connect(&node.url).await;
    for (family, ty, reach, own) in
        [(Family::Grid, "geometry", 2.0, &OF_GEOMETRY[..]), (Family::Globe, "geography", 200_000.0, &[])]
    {
        let (mut shapes, table) = (Shapes::new(family), family.table());
        load(&client, &table, &(0..200).map(|_| shapes.pair()).collect::<Vec<_>>()).await;
        psql(
            &node.url,
            &format!(
                "DROP TABLE IF EXISTS plain, indexed, probes;
                 CREATE TABLE plain AS SELECT id, a::{ty} AS s FROM {table} UNION ALL SELECT 0, NULL;
                 CREATE TABLE indexed AS TABLE plain; CREATE INDEX ON indexed USING gist (s);
                 CREATE TABLE probes AS SELECT id AS p, CASE WHEN id % 4 = 0 THEN a ELSE b END::{ty} AS o, n * {reach} AS d FROM {table} WHERE id <= 40"
            ),
        );
        let conditions = OF_BOTH.iter().chain(own).flat_map(|it| {
            [("s", "o"), ("o", "s")].map(|(x, y)| {
                it.replace("(x", &format!("({x}"))
                    .replace("(y", &format!("({y}"))
                    .replace(" y", &format!(" {y}"))
                    .replace(" x", &format!(" {x}"))
                    .replacen("x ", &format!("{x} "), 1)
            })
        });
        let conditions = conditions.filter(|it| !matches!(it.as_str(), "o ~= s" | "st_expand(s, d) && o"));
        let searches = conditions.map(|it| format!("SELECT id FROM TABLE WHERE {it} OFFSET 0"));
        for search in searches.chain(["SELECT s <-> o FROM TABLE ORDER BY s <-> o LIMIT 12".to_owned()]) {
            let query = |table: &str| {
                format!(
                    "SELECT * FROM probes, LATERAL ({}) AS found (it) ORDER BY p, it",
                    search.replace("TABLE", table)
                )
                .replace("SELECT *", "SELECT p, it")
            };
            let indexed = format!("SET enable_seqscan = off; EXPLAIN {}", query("indexed"));
            assert!(psql(&node.url, &indexed).contains("indexed_s_idx"), "{search}");
            assert_eq!(
                psql(&node.url, &indexed.replace("EXPLAIN", "")),
                psql(&node.url, &query("plain")),
                "{search} on {ty}"
            );
        }
    }
}

#[test]
fn rows_outside_the_answer_are_not_read() {
    let (_folder, node) = spatial_node();
    psql(
        &node.url,
        "CREATE TABLE spots (id serial PRIMARY KEY, at geometry(Point, 4326));
         CREATE INDEX ON spots USING gist (at); CREATE INDEX ON spots USING gist ((at::geography));
         CREATE TABLE zones AS SELECT st_buffer(st_point(179.5, i / 4.0, 4326), 0.1) AS area FROM generate_series(-2, 2) i",
    );
    // The first rows lie around the date line, and the others at least three degrees from there.
    let insert = |count: u32, x: &str| {
        let rows = format!("SELECT st_point({x}, random() * 4 - 2) FROM generate_series(1, {count})");
        psql(&node.url, &format!("SELECT setseed(0); INSERT INTO spots (at) {rows}; ANALYZE"));
    };
    let entries = || {
        [
            "SELECT id FROM spots WHERE at && st_makeenvelope(179, -0.5, 180, 0.5, 4326)",
            "SELECT id FROM spots WHERE st_dwithin(at::geography, 'POINT(180 0)', 50000)",
            "SELECT id FROM spots ORDER BY at::geography <-> 'POINT(180 0)' LIMIT 10",
            "SELECT count(*) FROM zones JOIN spots ON st_contains(area, at)",
        ]
        .map(|query| {
            let plan = psql(&node.url, &format!("EXPLAIN ANALYZE {query}"));
            plan.split_once("entries=")
                .and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<u32>().ok())
                .expect(&plan)
        })
    };
    insert(2000, "(178 + random() * 4 + 180)::numeric % 360 - 180");
    let before = entries();
    insert(20_000, "random() * 350 - 175");
    let after = entries();
    let plan = psql(&node.url, "EXPLAIN (GENERIC_PLAN) SELECT FROM spots WHERE at && st_expand(st_point($1, 0), 0.5)");
    assert!(plan.contains("Inverted Index Scan") && plan.contains(" rows=11 "), "{plan}");
    assert!(
        before.iter().zip(after).all(|(before, after)| *before < 1000 && after <= 2 * before),
        "{before:?}, then {after:?}"
    );
}
