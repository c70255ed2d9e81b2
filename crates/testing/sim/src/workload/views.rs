//! Incremental materialized views over wallets that transfers, moves and schema changes modify. Every state of a view must be
//! that of one timestamp, so its balances add up to zero, and `CHECK TABLE` compares it with its query.

use super::scripted::Script;
use crate::Random;

pub(super) const VIEWS: Script = Script {
    name: "views",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: FINAL_AUDIT,
    tokens: TOKENS,
    checks_catalog: false,
};

/// [`SCHEMA`] and the audits have it too.
const WALLETS: u64 = 24;

const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS wallet (id int PRIMARY KEY, holder int, balance int, tokens bigint[], spare int);
    CREATE TABLE IF NOT EXISTS holder (id int PRIMARY KEY, town int);
    INSERT INTO wallet SELECT id, id % 6, 0 FROM generate_series(0, 23) id ON CONFLICT DO NOTHING;
    CREATE MATERIALIZED VIEW IF NOT EXISTS by_town WITH (refresh = 'incremental') AS
        SELECT town, count(*) AS wallets, sum(balance) AS balance, min(balance) AS lowest
        FROM wallet w LEFT JOIN holder h ON h.id = w.holder GROUP BY town;
    CREATE UNIQUE INDEX IF NOT EXISTS by_town_key ON by_town (town);
    CREATE MATERIALIZED VIEW IF NOT EXISTS town_sizes WITH (refresh = 'incremental') AS SELECT wallets FROM by_town";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT sum(wallets) = 24 AND sum(balance) = 0 FROM by_town), 'a view shows a part of a transaction';
        ASSERT (SELECT sum(wallets) = 24 FROM town_sizes), 'a view shows a part of a round of its source';
    END $$;
    CHECK TABLE by_town, town_sizes";

/// The jobs must move both views, unless the oracle's time stands still because a clock has stepped back.
const FINAL_AUDIT: &str = r"
    DO $$ DECLARE
        latest timestamptz = (SELECT coalesce(max(as_of_time), '-infinity') FROM cairn.incremental_views);
        first_lag float8 = (SELECT max(lag_seconds) FROM cairn.incremental_views);
    BEGIN
        FOR attempt IN 1..60 LOOP
            IF (SELECT every(as_of_time > latest) FROM cairn.incremental_views) THEN RETURN; END IF;
            PERFORM pg_sleep(1);
            COMMIT;
        END LOOP;
        ASSERT (SELECT max(lag_seconds) < coalesce(first_lag, 0) + 30 FROM cairn.incremental_views),
            (SELECT 'a view does not advance: ' || string_agg(v::text, ', ') FROM cairn.incremental_views v);
    END $$
    \c cairn DO $$ BEGIN
        ASSERT (SELECT sum(wallets) = 24 AND sum(balance) = 0 FROM by_town), 'a view shows a part of a transaction';
        ASSERT (SELECT sum(wallets) = 24 FROM town_sizes), 'a view shows a part of a round of its source';
    END $$;
    CHECK TABLE by_town, town_sizes";

const TOKENS: &str = "SELECT unnest(tokens) FROM wallet";

fn next_statement(random: &mut Random) -> String {
    let (from, to, amount) = (random.below(WALLETS), random.below(WALLETS), random.between(1, 99));
    let (holder, town) = (random.below(6), random.below(3));
    match random.below(30) {
        0 => format!("ALTER TABLE wallet SPLIT AT VALUES ({})", from / 8 * 8),
        1 => "TRUNCATE holder".to_owned(),
        2 => "ALTER TABLE wallet DROP spare, ADD spare int DEFAULT 1".to_owned(),
        3 => "CREATE INDEX IF NOT EXISTS wallet_holder ON wallet (holder)".to_owned(),
        4..6 => "REFRESH MATERIALIZED VIEW town_sizes".to_owned(),
        6..11 => AUDIT.to_owned(),
        11..15 => format!("INSERT INTO holder VALUES ({holder}, {town}) ON CONFLICT (id) DO UPDATE SET town = {town}"),
        15..17 => format!("DELETE FROM holder WHERE id = {holder}"),
        17..20 => format!("UPDATE wallet SET holder = {holder} WHERE id = {from}"),
        _ => format!(
            "UPDATE wallet SET balance = balance - {amount}, tokens = tokens || $token::bigint WHERE id = {from};
            UPDATE wallet SET balance = balance + {amount} WHERE id = {to}"
        ),
    }
}
