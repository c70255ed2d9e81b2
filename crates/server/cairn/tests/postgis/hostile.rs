//! Invalid and huge shapes.

use super::shapes::{Family, Shapes};
use super::{connect, expressions, load, spatial_node};
use crate::wire::Wire;

/// A panic would end the session, or give an XX000 that the handler reports.
#[tokio::test]
async fn no_function_panics_on_invalid_shapes() {
    let count: usize = std::env::var("POSTGIS_INPUTS").map_or(100, |text| text.parse().unwrap());
    let (_folder, node) = spatial_node();
    let client = connect(&node.url).await;
    let pairs = [Family::Hostile, Family::Tangled]
        .map(Shapes::new)
        .into_iter()
        .flat_map(|mut it| (0..count).map(move |_| it.pair()));
    load(&client, "invalid", &pairs.collect::<Vec<_>>()).await;
    for (_, expression) in expressions() {
        let block = format!(
            "DO $$ DECLARE r invalid; BEGIN FOR r IN TABLE invalid LOOP
                BEGIN PERFORM {expression} FROM (SELECT r.*) AS one;
                EXCEPTION WHEN internal_error OR data_exception OR program_limit_exceeded OR feature_not_supported THEN
                    IF sqlerrm ~ 'panic|was given' THEN RAISE; END IF;
                END;
            END LOOP; END $$"
        );
        client.batch_execute(&block).await.unwrap_or_else(|error| panic!("{expression}: {error:?}"));
    }
}

/// Two combs of `teeth` that cross each other's teeth.
fn combs(teeth: usize) -> String {
    format!(
        "(SELECT comb AS a, st_flipcoordinates(comb) AS b FROM (SELECT st_makeline(st_point(i, i % 2 * {0}) ORDER BY i) AS line FROM generate_series(0, {0}) i) l,
          st_makepolygon(st_addpoint(st_addpoint(st_addpoint(line, st_point({0}, -1)), st_point(0, -1)), st_point(0, 0))) AS comb) AS combs",
        2 * teeth
    )
}

#[test]
fn long_computations_are_cancelled_or_refused() {
    let (_folder, node) = spatial_node();
    let mut wire = Wire::session(&node.sql);
    for teeth in [500, 20_000] {
        assert!(
            wire.query(&format!(
                "SET statement_timeout = 0; DROP TABLE IF EXISTS c; CREATE TABLE c AS SELECT * FROM {}",
                combs(teeth)
            ))
            .errors
            .is_empty()
        );
        // The buffer is narrow, because a wide one merges the teeth and can end before the timeout.
        assert!(wire.query("SET statement_timeout = 100").errors.is_empty());
        for call in [
            "st_intersection(a, b)",
            "st_union(a, b)",
            "st_relate(a, b)",
            "st_makevalid(st_collect(a, b))",
            "st_buffer(st_collect(a, b), 0.1)",
        ] {
            assert_eq!(
                wire.query(&format!("SELECT {call} IS NULL FROM c")).state(),
                "57014",
                "{call} of {teeth} teeth"
            );
        }
    }
    assert!(wire.query("SET statement_timeout = 0").errors.is_empty());
    for (query, state) in [
        ("SELECT st_segmentize('LINESTRING(0 0,1 1)'::geometry, 1e-9)", "54000"),
        ("SELECT st_buffer('POINT(0 0)'::geometry, 1, 2000000000)", "54000"),
        (
            "WITH RECURSIVE r(g) AS (SELECT st_point(0, 0) UNION ALL SELECT st_collect(g, st_point(0, 0)) FROM r) SELECT count(*) FROM r",
            "54000",
        ),
        ("SELECT 'CIRCULARSTRING(0 0,1 1,2 0)'::geometry", "0A000"),
        ("SELECT st_asgml('POINT(0 0)'::geometry)", "0A000"),
        ("SELECT st_polygonize(a) FROM c", "0A000"),
        ("SELECT st_clusterkmeans(a, 2) OVER () FROM c", "0A000"),
        ("SELECT st_squaregrid(1, a) FROM c", "0A000"),
        ("SELECT st_transform(st_point(0, 0, 4326), 102005)", "0A000"),
        ("SELECT st_transform(st_point(0, 0, 4326), '+proj=wintri')", "0A000"),
    ] {
        assert_eq!(wire.query(query).state(), state, "{query}");
    }
}
