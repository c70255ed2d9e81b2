//! Fifty queries of an ordinary dashboard, as incremental views under random writes.

use env::Knobs;

use super::generate::Generator;
use super::{COMPUTED, Trial};
use crate::piped_client::{connect, run, single_node};

const SCHEMA: &str = "
    CREATE TYPE status AS ENUM ('open', 'paid', 'returned');
    CREATE TABLE customer (id int PRIMARY KEY, name text, city varchar(20), joined date, profile jsonb);
    CREATE TABLE product (id int PRIMARY KEY, name text, price numeric(8, 2), tags text[]);
    CREATE TABLE sale (id int PRIMARY KEY, customer int, product int, at timestamptz, status status, units int,
        amount numeric(8, 2), seconds float8);
    CREATE INDEX ON sale (customer); CREATE INDEX ON sale (product)";

const QUERIES: [&str; 50] = [
    // Joins and simple aggregates.
    "SELECT count(*), sum(amount) FROM sale",
    "SELECT status, count(*) FROM sale GROUP BY status",
    "SELECT customer, sum(amount), max(at) FROM sale GROUP BY customer",
    "SELECT product, avg(amount), min(amount), max(amount) FROM sale GROUP BY product",
    "SELECT city, sum(amount) FROM sale s JOIN customer c ON c.id = s.customer GROUP BY city",
    "SELECT p.name, sum(units * price) FROM sale s JOIN product p ON p.id = s.product GROUP BY p.id",
    "SELECT c.id, count(s.id) FROM customer c LEFT JOIN sale s ON s.customer = c.id GROUP BY c.id",
    "SELECT product, count(DISTINCT customer) FROM sale GROUP BY product",
    "SELECT count(*) FILTER (WHERE status = 'returned') AS returned, count(*) FROM sale",
    "SELECT customer FROM sale GROUP BY customer HAVING sum(amount) > 50",
    "SELECT id, name FROM customer c WHERE NOT EXISTS (SELECT FROM sale WHERE customer = c.id)",
    "SELECT name FROM product WHERE id IN (SELECT product FROM sale WHERE status = 'open')",
    "SELECT DISTINCT city FROM customer",
    "SELECT name FROM customer UNION SELECT name FROM product",
    "SELECT profile ->> 'plan' AS plan, count(*) FROM customer GROUP BY 1",
    "SELECT CASE WHEN amount < 20 THEN 'small' ELSE 'large' END AS size, count(*) FROM sale GROUP BY 1",
    "SELECT width_bucket(amount, 0, 60, 3), count(*) FROM sale GROUP BY 1",
    "SELECT customer, bool_and(status = 'paid') FROM sale GROUP BY customer",
    "WITH spent AS (SELECT customer, sum(amount) FROM sale GROUP BY 1) SELECT avg(sum) FROM spent",
    "SELECT date_trunc('day', at AT TIME ZONE 'UTC'), sum(units) FROM sale GROUP BY 1",
    "SELECT s.id, c.name AS buyer, p.name FROM sale s, customer c, product p WHERE c.id = customer AND p.id = product",
    // Stable functions.
    "SELECT date_trunc('day', at), sum(amount) FROM sale GROUP BY 1",
    "SELECT date_trunc('day', at, 'Europe/Oslo'), count(*) FROM sale GROUP BY 1",
    "SELECT date_trunc('month', joined), count(*) FROM customer GROUP BY 1",
    "SELECT at::date, status, count(*) FROM sale GROUP BY 1, 2",
    "SELECT to_char(at, 'IYYY-IW'), sum(amount) FROM sale GROUP BY 1",
    "SELECT extract(hour FROM at), count(*) FROM sale GROUP BY 1",
    "SELECT id, at + interval '1 month' AS due FROM sale WHERE status = 'open'",
    "SELECT concat(name, ', ', city) FROM customer",
    "SELECT format('%s: %s', name, price) FROM product",
    "SELECT id, jsonb_build_object('name', name, 'joined', joined) FROM customer",
    "SELECT status::text, sum(units) FROM sale GROUP BY 1",
    "SELECT count(*) FROM sale s JOIN customer c ON c.id = s.customer WHERE at < joined + 30",
    "SELECT (profile ->> 'renews')::date, count(*) FROM customer GROUP BY 1",
    // Subqueries.
    "SELECT id, (SELECT count(*) FROM sale WHERE customer = c.id) FROM customer c",
    "SELECT name, (SELECT sum(amount) FROM sale WHERE product = p.id), (SELECT max(at) FROM sale WHERE product = p.id)
        FROM product p",
    "SELECT id, (SELECT status FROM sale WHERE customer = c.id ORDER BY at DESC, id LIMIT 1) FROM customer c",
    "SELECT id, EXISTS (SELECT FROM sale WHERE customer = c.id AND status = 'open') FROM customer c",
    "SELECT id FROM sale WHERE amount > (SELECT avg(amount) FROM sale)",
    // Other aggregates.
    "SELECT customer, array_agg(id ORDER BY at, id) FROM sale GROUP BY customer",
    "SELECT city, string_agg(DISTINCT p.name, ', ' ORDER BY p.name) FROM sale s, customer c, product p
        WHERE c.id = customer AND p.id = product GROUP BY city",
    "SELECT c.id, jsonb_agg(to_jsonb(s) ORDER BY s.id) FROM customer c LEFT JOIN sale s ON customer = c.id GROUP BY 1",
    "SELECT status, stddev(amount) FROM sale GROUP BY status",
    "SELECT at::date, percentile_cont(0.95) WITHIN GROUP (ORDER BY seconds) FROM sale GROUP BY 1",
    // The rest.
    "SELECT DISTINCT ON (customer) customer, at, amount FROM sale ORDER BY customer, at DESC, id",
    "SELECT product, sum(amount) FROM sale GROUP BY product ORDER BY 2 DESC, 1 LIMIT 3",
    "SELECT id, rank() OVER (PARTITION BY product ORDER BY amount DESC) FROM sale",
    "SELECT product, status, sum(amount), grouping(status) FROM sale GROUP BY ROLLUP (product, status)",
    "SELECT tag, count(*) FROM product, unnest(tags) tag GROUP BY tag",
    "SELECT day::date, count(id) FROM generate_series(date '2025-02-27', date '2025-03-04', '1 day') day
        LEFT JOIN sale ON at::date = day::date GROUP BY day",
];

fn write(random: &mut Generator) -> String {
    let [a, b, c, d] = [6, 5, 60, 140].map(|bound| random.below(bound));
    let (table, id, values) = match random.below(5) {
        0 => {
            let profile = format!(r#"{{"plan": "plan {b}", "renews": "2026-01-1{b}"}}"#);
            ("customer", a, format!("'c{c}', nullif('city {b}', 'city 0'), date '2025-01-15' + {c}, '{profile}'"))
        }
        1 => ("product", b, format!("'p{a}', {c}.5, ARRAY['t{a}', 't{}']", c % 3)),
        _ => {
            let (at, status) =
                (format!("timestamptz '2025-02-27Z' + '{d} hours'"), ["open", "paid", "returned"][d % 3]);
            ("sale", random.below(20), format!("nullif({a}, 0), {b}, {at}, '{status}', {a}, {c}.25, {d} / 7.0"))
        }
    };
    let delete = format!("DELETE FROM {table} WHERE id = {id}");
    if random.below(5) == 0 { delete } else { format!("{delete}; INSERT INTO {table} VALUES ({id}, {values})") }
}

#[tokio::test(start_paused = true)]
async fn each_query_of_a_dashboard_follows_its_tables() {
    let (cluster, mut random) = (single_node(Knobs::default()).await, Generator::new(0));
    let client = connect(&cluster, 1).await.remove(0);
    let mut trial = Trial { seed: 0, client, views: Vec::new(), script: Vec::new() };
    trial.execute(SCHEMA.to_owned()).await;
    for _ in 0..30 {
        trial.execute(write(&mut random)).await;
    }
    for (number, query) in QUERIES.into_iter().enumerate() {
        trial.execute(format!("CREATE MATERIALIZED VIEW v{number} WITH (refresh = 'incremental') AS {query}")).await;
        trial.views.push((format!("v{number}"), query.to_owned()));
    }
    let computed = run(&trial.client, COMPUTED).await;
    for writes in [1, 2, 12, 1, 4, 1, 8] {
        for _ in 0..writes {
            trial.execute(write(&mut random)).await;
        }
        trial.refresh_all().await;
    }
    assert_eq!(run(&trial.client, COMPUTED).await, computed, "a view was computed again without need");
    trial.execute("CHECK TABLE".to_owned()).await;
}
