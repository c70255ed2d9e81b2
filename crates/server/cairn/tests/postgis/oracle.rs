//! Compares Cairn with PostGIS.
//!
//! `POSTGIS_INPUTS` is the number of inputs for each expression, and `POSTGIS_ONLY` selects the expressions that contain a text.

use futures::future::join_all;
use scratch_postgres::Postgres;
use tokio_postgres::Client;

use super::shapes::{Family, Shapes};
use super::{connect, expressions, load, spatial_node};
use crate::process::operator::Operator;
use crate::process::psql;

/// A value in its text form, or an error.
type Outcome = Result<Option<String>, String>;

/// Whether two shapes have the same type and reference system, and differ by at most `$3` in position, and accordingly in size.
const ARE_ALIKE: &str = "
    SELECT geometrytype(a) = geometrytype(b) AND st_srid(a) = st_srid(b) AND st_zmflag(a) = st_zmflag(b) AND st_isempty(a) = st_isempty(b)
       AND (st_isempty(a) OR st_hausdorffdistance(a, b) <= $3
            AND abs(st_area(a) - st_area(b)) <= $3 * (1 + st_perimeter(a)) AND abs(st_length(a) - st_length(b)) <= $3 * 10 * st_npoints(a))
    FROM (SELECT $1::text::geometry, $2::text::geometry) AS pair (a, b)";

fn postgis(settings: &[&str]) -> Postgres {
    let binaries =
        std::env::var_os("CAIRN_POSTGIS_BIN").expect("scripts/test installs PostGIS, and sets CAIRN_POSTGIS_BIN");
    let server = Postgres::start_from(binaries.into(), settings);
    psql(&server.url, "CREATE EXTENSION postgis");
    server
}

/// Pairs of a family for which PostGIS finds the condition true.
async fn pairs(oracle: &Client, family: Family, condition: &str, count: usize) -> Vec<[String; 2]> {
    let validity =
        if matches!(family, Family::Any | Family::Tangled) { "true" } else { "st_isvalid(a, 0) AND st_isvalid(b, 0)" };
    let flat = "CASE WHEN abs(st_ymax(x)) < 60 AND st_xmax(x) - st_xmin(x) < 90 THEN x
                ELSE st_transform(x, CASE WHEN st_ymax(x) > 60 THEN 3995 WHEN st_ymin(x) < -60 THEN 3031 ELSE 3832 END) END";
    let [a, b] = ["a", "b"].map(|it| {
        if family == Family::Globe {
            flat.replace("(x", &format!("({it}")).replace(" x\n", &format!(" {it}\n"))
        } else {
            it.to_owned()
        }
    });
    let test = format!(
        "SELECT ({condition}) AND (SELECT {validity} FROM (SELECT {a}, {b}) AS flat (a, b))
         FROM unnest($1::text[]::geometry[], $2::text[]::geometry[]) AS pair (a, b)"
    );
    let (mut shapes, mut chosen) = (Shapes::new(family), Vec::new());
    while chosen.len() < count {
        let candidates: Vec<[String; 2]> = (0..1000).map(|_| shapes.pair()).collect();
        let [a, b]: [Vec<&str>; 2] = [0, 1].map(|side| candidates.iter().map(|pair| pair[side].as_str()).collect());
        let verdicts = oracle.query(&test, &[&a, &b]).await.unwrap();
        chosen.extend(
            candidates
                .into_iter()
                .zip(verdicts)
                .filter(|(_, row)| row.get::<_, Option<bool>>(0) == Some(true))
                .map(|(pair, _)| pair),
        );
    }
    chosen.truncate(count);
    chosen
}

async fn evaluate(client: &Client, table: &str, expression: &str, count: usize) -> Vec<Outcome> {
    let query = format!("SELECT ({expression})::text FROM {table}");
    if let Ok(rows) = client.query(&format!("{query} ORDER BY id"), &[]).await {
        return rows.iter().map(|row| Ok(row.get(0))).collect();
    }
    let message = |error: tokio_postgres::Error| {
        error.as_db_error().map_or(error.to_string(), |it| format!("{}: {}", it.code().code(), it.message()))
    };
    match client.prepare(&format!("{query} WHERE id = $1")).await {
        Ok(one) => {
            let row = async |id: i32| client.query_one(&one, &[&id]).await.map(|row| row.get(0)).map_err(message);
            join_all((1..=count as i32).map(row)).await
        }
        Err(error) => vec![Err(message(error)); count],
    }
}

/// `mode` is `exactly`, `as-number` or `as-shape`.
async fn agree(oracle: &Client, mode: &str, tolerance: f64, expected: &Outcome, found: &Outcome) -> bool {
    match (mode, expected, found) {
        _ if expected == found => true,
        // GEOS fails on some collections with repeated vertices.
        (_, Err(failure), Ok(_)) => failure.contains("Cannot compute the quadrant"),
        ("as-number", Ok(Some(expected)), Ok(Some(found))) => {
            let [expected, found] = [expected, found].map(|text| text.parse::<f64>().unwrap());
            (expected - found).abs() <= tolerance * expected.abs().max(1.0)
        }
        ("as-shape", Ok(Some(expected)), Ok(Some(found))) => {
            oracle.query_one(ARE_ALIKE, &[expected, found, &tolerance]).await.is_ok_and(|row| row.get(0))
        }
        _ => false,
    }
}

async fn readable(oracle: &Client, outcome: &Outcome) -> String {
    let Ok(Some(text)) = outcome else { return format!("{outcome:?}") };
    oracle.query_one("SELECT st_asewkt($1::text::geometry)", &[text]).await.map_or(text.clone(), |row| row.get(0))
}

#[tokio::test]
async fn functions_agree_on_generated_shapes() {
    let count: usize = std::env::var("POSTGIS_INPUTS").map_or(150, |text| text.parse().unwrap());
    let only = std::env::var("POSTGIS_ONLY").unwrap_or_default();
    let (server, (_folder, node)) = (postgis(&["client_min_messages=error"]), spatial_node());
    let (oracle, cairn) = (connect(&server.url).await, connect(&node.url).await);
    let (mut inputs, mut differences) = (Vec::<((Family, String), Vec<[String; 2]>)>::new(), Vec::new());
    for (heading, expression) in expressions().into_iter().filter(|(_, expression)| expression.contains(&only)) {
        let (words, condition) =
            heading.split_at(heading.iter().position(|word| word == "where").unwrap_or(heading.len()));
        let (mode, tolerance) = (&words[1], words.get(2).map_or(0.0, |word| word.parse().unwrap()));
        let condition = condition.get(1..).map_or("true".to_owned(), |words| words.join(" "));
        for name in words[0].split(',') {
            let family = Family::COMPARED.into_iter().find(|family| format!("{family:?}") == name).unwrap();
            let key = (family, condition.clone());
            let number = inputs.iter().position(|(known, _)| *known == key).unwrap_or(inputs.len());
            let table = format!("{}_{number}", family.table());
            if number == inputs.len() {
                inputs.push((key, pairs(&oracle, family, &condition, count).await));
                join_all([&oracle, &cairn].map(|client| load(client, &table, &inputs[number].1))).await;
            }
            let outcomes = join_all([&oracle, &cairn].map(|client| evaluate(client, &table, &expression, count))).await;
            assert!(outcomes[0].iter().any(|it| matches!(it, Ok(Some(_)))), "{expression}: {:?}", outcomes[0][0]);
            let pairs = || outcomes[0].iter().zip(&outcomes[1]);
            let verdicts =
                join_all(pairs().map(|(expected, found)| agree(&oracle, mode, tolerance, expected, found))).await;
            let different =
                inputs[number].1.iter().zip(pairs()).zip(1..).zip(&verdicts).filter(|(_, agrees)| !**agrees);
            let different: Vec<_> = different.map(|(case, _)| case).collect();
            if let Some((([a, b], (expected, found)), id)) =
                different.iter().min_by_key(|(([a, b], _), _)| a.len() + b.len())
            {
                let [expected, found] = [readable(&oracle, expected).await, readable(&oracle, found).await];
                let count = different.len();
                differences.push(format!("{expression} on {name}: {count} differ\n  {id}: a {a}\n  b {b}\n  PostGIS {expected}\n  Cairn   {found}"));
            }
        }
    }
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
}

#[tokio::test]
async fn statements_and_errors_agree() {
    let (server, (_folder, node)) = (postgis(&[]), spatial_node());
    let clients = [connect(&server.url).await, connect(&node.url).await];
    let mut differences = Vec::new();
    for statement in include_str!("statements.sql").lines().filter(|line| !line.is_empty() && !line.starts_with("--")) {
        let run = async |client: &Client| match client.simple_query(statement).await {
            Ok(messages) => {
                let rows = messages.iter().filter_map(|it| {
                    if let tokio_postgres::SimpleQueryMessage::Row(row) = it { Some(row) } else { None }
                });
                format!("{:?}", rows.map(|row| (0..row.len()).map(|at| row.get(at)).collect()).collect::<Vec<Vec<_>>>())
            }
            Err(error) => error.as_db_error().map(|it| format!("{}: {}", it.code().code(), it.message())).unwrap(),
        };
        let (expected, found) = (run(&clients[0]).await, run(&clients[1]).await);
        differences
            .extend((expected != found).then(|| format!("{statement}\n  PostGIS {expected}\n  Cairn   {found}")));
    }
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
}

#[test]
fn a_database_migrates_from_postgis() {
    let (source, operator) = (postgis(&["wal_level=logical"]), Operator::new());
    psql(&source.url, super::tools::SCHEMA);
    let binaries = std::env::var("CAIRN_POSTGIS_BIN").unwrap();
    operator
        .prints(&format!("cairn migrate --from {} --pg-dump {binaries}/pg_dump --cut-over", source.url), "cut over");
    assert_eq!(psql(&operator.node.url, super::tools::CONTENT), psql(&source.url, super::tools::CONTENT));
}
