//! Aggregates, joins and top-n queries that run as fragments, pipelines and shuffles, over a ledger of several ranges that transfers and
//! bulk statements change. The amounts must add up to zero, and each result must equal that of a scan that reads row by row.
//! So must those of a batch of subqueries, which share their requests.

use super::recorder::Recorded;
use super::scripted::{Script, Scripted};
use crate::{Random, World};

pub(super) struct Reports;

impl Reports {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Scripted::boxed(
            world,
            &Script {
                name: "reports",
                errors: ERRORS,
                schema: SCHEMA,
                next_statement,
                audit: AUDIT,
                tokens: TOKENS,
                checks_catalog: false,
            },
        )
    }
}

/// Enough for a scan to count as large even after an automatic ANALYZE.
const ENTRIES: u64 = 520;

/// A block of entries may be inserted while it exists.
const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED, sqlstate::UNIQUE_VIOLATION];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS ledger (id int PRIMARY KEY, account int, amount numeric(12, 2), tokens bigint[]);
    CREATE TABLE IF NOT EXISTS accounts (id int PRIMARY KEY, name text);
    INSERT INTO accounts SELECT id, 'a' || id % 2 FROM generate_series(0, 9, 3) id ON CONFLICT DO NOTHING;
    INSERT INTO ledger SELECT id, id % 10, 0 FROM generate_series(0, 519) id ON CONFLICT DO NOTHING";

/// A LIMIT keeps a scan from running as a fragment, and the operators above it from running as pipelines.
const AUDIT: &str = "
    DO $$ DECLARE differences int; BEGIN
        ASSERT (SELECT sum(amount) FROM ledger) = 0, 'the amounts do not add up';
        WITH plain AS MATERIALIZED (SELECT * FROM ledger LIMIT 1000000),
        results AS (
            SELECT 1 AS way, account, sum(amount * id) AS value FROM ledger GROUP BY account
            UNION ALL SELECT -1, account, sum(amount * id) FROM plain GROUP BY account
            UNION ALL SELECT 1, l.id, amount FROM ledger l JOIN accounts a ON a.id = account WHERE amount <> 0
            UNION ALL SELECT -1, l.id, amount FROM plain l JOIN accounts a ON a.id = account WHERE amount <> 0
            UNION ALL SELECT 1, count(*), sum(a.amount * b.id) FROM ledger a JOIN ledger b ON a.id + 7 = b.id + 0
            UNION ALL SELECT -1, count(*), sum(a.amount * b.id) FROM plain a JOIN plain b ON a.id + 7 = b.id
            UNION ALL SELECT 1, n, (SELECT sum(amount * id) FROM (SELECT * FROM ledger WHERE id >= n ORDER BY id LIMIT 20) page)
                FROM generate_series(0, 500, 125) n
            UNION ALL SELECT -1, id / 125 * 125, sum(amount * id) FROM plain WHERE id < 520 AND id % 125 < 20 GROUP BY 2
            UNION ALL (SELECT 1, id, amount FROM ledger ORDER BY amount, id LIMIT 3)
            UNION ALL (SELECT -1, id, amount FROM plain ORDER BY amount, id LIMIT 3))
        SELECT count(*) INTO differences FROM (SELECT FROM results GROUP BY account, value HAVING sum(way) <> 0) unequal;
        ASSERT differences = 0, 'fragments and plain scans differ';
    END $$";

/// It takes few requests, so it reaches the other replicas before they have applied the last commit.
const REPLICA_AUDIT: &str = "
    SET cairn.fast_paths = eager; SET cairn.shuffle_rows = 1000000;
    DO $$ BEGIN
        ASSERT (SELECT sum(value) FROM (SELECT sum(amount * id) AS value FROM ledger GROUP BY account) sums)
            = (SELECT sum(amount * id) FROM (SELECT id, amount FROM ledger LIMIT 1000000) plain), 'a replica has other rows';
    END $$";

const TOKENS: &str = "SELECT unnest(tokens) FROM ledger";

fn next_statement(random: &mut Random) -> String {
    let (from, to, amount) = (random.below(ENTRIES), random.below(ENTRIES), random.between(1, 999));
    let first = 1000 * random.between(1, 3);
    let transfer = format!(
        "UPDATE ledger SET amount = amount + {amount} * ((id = {to})::int - (id = {from})::int),
            tokens = CASE id WHEN {from} THEN tokens || $token::bigint ELSE tokens END
         WHERE id IN ({from}, {to})"
    );
    match random.below(30) {
        0 => format!("ALTER TABLE ledger SPLIT AT VALUES ({})", from / 130 * 130),
        1 => "CHECK TABLE ledger".to_owned(),
        2 => format!(
            "INSERT INTO ledger SELECT id, id % 10, {amount} * (id % 2 * 2 - 1) FROM generate_series({first}, {first} + 99) id"
        ),
        3 => format!("DELETE FROM ledger WHERE id BETWEEN {first} AND {first} + 99"),
        4..6 => AUDIT.to_owned(),
        6..8 => format!("{transfer}; {AUDIT}"),
        8..12 => format!("SET cairn.shuffle_rows = 0; {AUDIT}"),
        15..17 => {
            format!("SET LOCAL cairn.fast_paths = eager; SET LOCAL cairn.shuffle_rows = 1000000; {AUDIT}; {transfer}")
        }
        12..15 => {
            format!("SET LOCAL cairn.fast_paths = eager; SET LOCAL cairn.shuffle_rows = 1000000; {transfer}; {AUDIT}")
        }
        17..27 => format!(r"{transfer} \c cairn {REPLICA_AUDIT}"),
        _ => transfer,
    }
}
