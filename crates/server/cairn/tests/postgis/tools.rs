//! Spatial data in dumps, backups, change streams and files.

use crate::process::operator::{Operator, commands_of};
use crate::process::psql;

pub const SCHEMA: &str = "
    CREATE TABLE sites (id int PRIMARY KEY, at geometry(PointZM, 3857), way geography, parts geometry[], free geometry);
    CREATE INDEX ON sites USING gist (at);
    CREATE INDEX ON sites USING gist (way);
    INSERT INTO sites VALUES
        (1, 'POINT(0.1234567890123456 2 3 4)', 'LINESTRING(179 0,-179 1)', '{POINT(1 2):POINT EMPTY}', 'SRID=4326;POINTM(1 2 3)'),
        (2, NULL, NULL, NULL, 'GEOMETRYCOLLECTION(POLYGON EMPTY)');
    CREATE VIEW flat AS SELECT id, st_force2d(at)::geometry(Point, 3857) AS at FROM sites WHERE st_dwithin(way, 'POINT(180 0)', 1e5)";

pub const CONTENT: &str =
    "SELECT * FROM sites ORDER BY id; TABLE flat; SELECT f_table_name, srid, type FROM geometry_columns ORDER BY 1, 2;
    SELECT proj4text FROM spatial_ref_sys WHERE srid = 990000; SELECT count(*) FROM spatial_ref_sys WHERE srid = 4326";

#[test]
fn values_survive_dumps_backups_and_files() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(
        url,
        &format!(
            "CREATE EXTENSION postgis; {SCHEMA}; INSERT INTO spatial_ref_sys (srid, proj4text) VALUES (990000, '+proj=moll')"
        ),
    );
    let (content, of) = (psql(url, CONTENT), |database: &str| {
        psql(&format!("{}/{database}", url.rsplit_once('/').unwrap().0), CONTENT)
    });

    operator.prints("createdb dumped && pg_dump | psql -Xq -v ON_ERROR_STOP=1 dumped && echo done", "done");
    assert_eq!(of("dumped"), content);
    psql(url, "BACKUP TO 'file:maps'");
    psql(url, "RESTORE DATABASE cairn AS restored FROM 'file:maps'");
    assert_eq!(of("restored"), content);
    for file in ["sites.csv", "sites.jsonl", "sites.parquet"] {
        let script = format!(
            "cairn export {file} --table sites && psql -Xqc 'TRUNCATE sites' && cairn import {file} && echo done"
        );
        operator.prints(&script, "done");
        assert_eq!(psql(url, CONTENT), content, "{file}");
    }
    let copy = r"psql -Xq -c '\copy sites TO bin (FORMAT binary)' -c 'TRUNCATE sites' -c '\copy sites FROM bin (FORMAT binary)' && echo done";
    operator.prints(copy, "done");
    assert_eq!(psql(url, CONTENT), content);
}

#[test]
fn a_malformed_shape_is_a_bad_row() {
    let operator = Operator::new();
    psql(&operator.node.url, "CREATE EXTENSION postgis; CREATE TABLE spots (id int, at geometry)");
    operator.fails_with(r"printf 'id,at\n1,POINT(1 2)\n2,POINT(1)\n' > spots.csv; cairn import spots.csv", "line 3");
    operator.prints("cairn import spots.csv --skip-bad-rows bad.csv; cat bad.csv", "parse error");
    operator.prints(r"psql -Xc '\copy spots FROM spots.csv (FORMAT csv, HEADER, ON_ERROR ignore)'", "COPY 1");
}

#[test]
fn a_subscription_carries_shapes() {
    let [source, target] = [Operator::new(), Operator::new()];
    for node in [&source.node, &target.node] {
        psql(&node.url, &format!("CREATE EXTENSION postgis; {SCHEMA}"));
    }
    psql(&source.node.url, "ALTER TABLE sites REPLICA IDENTITY FULL; CREATE PUBLICATION maps FOR TABLE sites");
    psql(
        &target.node.url,
        &format!("CREATE SUBSCRIPTION maps CONNECTION '{}' PUBLICATION maps WITH (copy_data = false)", source.node.url),
    );
    psql(&source.node.url, "UPDATE sites SET at = st_translate(at, 1, 1), free = st_collect(free, free)");
    let rows = "SELECT * FROM sites ORDER BY id";
    crate::subscription::wait_for(&target.node.url, rows, &psql(&source.node.url, rows));
}

#[test]
fn the_commands_of_the_manual_find_the_nearest_places() {
    Operator::new().prints(&commands_of(include_str!("../../../../../docs/guide/maps.md")), "Potsdam");
}
