//! Writes through SQL to a table with a trigger, a generated column, and partial, expression and inverted indexes, while
//! other clients create and drop further indexes. The totals that the trigger maintains must equal those of the rows, and
//! so must the sum of its log, whose rows have no key and go to slices. `CHECK TABLE` must pass.
//!
//! Clients write to that log too. The trigger gives its own rows negative tokens, from a counter in each total.

use super::recorder::Recorded;
use super::scripted::{Script, Scripted};
use crate::{Random, World};

pub(super) struct Triggers;

impl Triggers {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Scripted::boxed(
            world,
            &Script {
                name: "triggers",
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

/// An index may be dropped while it is being built.
const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED, sqlstate::UNDEFINED_OBJECT];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS items (id int PRIMARY KEY, amount int, tags int[], class int GENERATED ALWAYS AS (amount % 3) STORED);
    CREATE TABLE IF NOT EXISTS totals (class int PRIMARY KEY, total bigint, changes bigint);
    CREATE TABLE IF NOT EXISTS item_log (token bigint, change int);
    CREATE INDEX IF NOT EXISTS items_large ON items ((amount / 10)) WHERE amount > 50;
    CREATE INDEX IF NOT EXISTS items_tags ON items USING gin (tags);
    CREATE OR REPLACE FUNCTION keep_totals() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE token bigint; BEGIN
        UPDATE totals SET total = total - OLD.amount WHERE class = OLD.class;
        INSERT INTO totals VALUES (coalesce(NEW.class, OLD.class), coalesce(NEW.amount, 0), 1)
            ON CONFLICT (class) DO UPDATE SET total = totals.total + excluded.total, changes = totals.changes + 1
            RETURNING -3 * changes - class INTO token;
        INSERT INTO item_log VALUES (token, coalesce(NEW.amount, 0) - coalesce(OLD.amount, 0));
        RETURN NULL;
    END $$;
    CREATE OR REPLACE TRIGGER keep_totals AFTER INSERT OR UPDATE OR DELETE ON items FOR EACH ROW EXECUTE FUNCTION keep_totals()";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT coalesce(sum(amount), 0) FROM items) = (SELECT coalesce(sum(total), 0) FROM totals), 'the totals are wrong';
        ASSERT (SELECT coalesce(sum(amount), 0) FROM items) = (SELECT coalesce(sum(change), 0) FROM item_log), 'the log is wrong';
        ASSERT (SELECT count(*) = count(DISTINCT token) AND count(*) = (SELECT coalesce(sum(changes), 0) FROM totals)
            FROM item_log WHERE token < 0), 'the log has lost or repeated a row of the trigger';
    END $$;
    CHECK TABLE items, totals, item_log";

const TOKENS: &str = "SELECT token FROM item_log WHERE token >= 0";

fn next_statement(random: &mut Random) -> String {
    let (id, amount, tag) = (random.below(12), random.below(100), random.below(4));
    let isolation = if random.chance(0.5) { "READ COMMITTED" } else { "SERIALIZABLE" };
    let write = match random.below(26) {
        0 => {
            return "CREATE INDEX CONCURRENTLY IF NOT EXISTS items_extra ON items (class) WHERE tags <> '{}'"
                .to_owned();
        }
        1 => return "CREATE INDEX IF NOT EXISTS items_extra ON items USING gin ((tags || amount))".to_owned(),
        2 if tag < 2 => return "REINDEX TABLE CONCURRENTLY items".to_owned(),
        2 => return "DROP INDEX CONCURRENTLY IF EXISTS items_extra".to_owned(),
        3 => return "DROP INDEX IF EXISTS items_extra".to_owned(),
        4 | 5 => return AUDIT.to_owned(),
        6 | 7 => format!("DELETE FROM items WHERE id = {id}"),
        8..11 => format!("UPDATE items SET amount = {amount} WHERE tags @> ARRAY[{tag}]"),
        11 => return format!("ALTER TABLE items SPLIT AT VALUES ({id})"),
        12..17 => return "INSERT INTO item_log VALUES ($token, 0)".to_owned(),
        _ => format!(
            "INSERT INTO items VALUES ({id}, {amount}, ARRAY[{tag}, {id}])
             ON CONFLICT (id) DO UPDATE SET amount = excluded.amount, tags = excluded.tags"
        ),
    };
    format!("BEGIN ISOLATION LEVEL {isolation}; {write}; COMMIT")
}
