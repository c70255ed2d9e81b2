//! Writes the rows of tenants in a colocation group, while indexes come and go and the group is split, declared and regrouped.
//! Each tenant's total must equal the sum of its entries and of its notes, and `CHECK TABLE` must pass.

use super::scripted::Script;
use crate::Random;

pub(super) static TENANTS: Script = Script {
    name: "tenants",
    errors: ERRORS,
    schema: SCHEMA,
    next_statement,
    audit: AUDIT,
    tokens: TOKENS,
    checks_catalog: false,
};

const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS tenants (id int PRIMARY KEY, total bigint NOT NULL);
    CREATE TABLE IF NOT EXISTS tenant_entries (tenant bigint REFERENCES tenants, id int, amount int, body text, PRIMARY KEY (tenant, id));
    CREATE TABLE IF NOT EXISTS tenant_notes (tenant int, id int, amount int, tokens bigint[], PRIMARY KEY (tenant, id));
    INSERT INTO tenants SELECT id, 0 FROM generate_series(0, 7) id ON CONFLICT DO NOTHING";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT count(*) = 8 AND bool_and(
            total = (SELECT coalesce(sum(amount), 0) FROM tenant_entries WHERE tenant = tenants.id)
            AND total = (SELECT coalesce(sum(amount), 0) FROM tenant_notes WHERE tenant = tenants.id)) FROM tenants), 'a total is wrong';
    END $$;
    CHECK TABLE tenant_entries";

const TOKENS: &str = "SELECT unnest(tokens) FROM tenant_notes";

fn next_statement(random: &mut Random) -> String {
    let (tenant, first) = (random.below(8), random.below(30));
    let last = first + 3;
    match random.below(30) {
        0 | 1 => "CREATE INDEX IF NOT EXISTS tenant_amounts ON tenant_entries (tenant, amount)".to_owned(),
        2 => "DROP INDEX IF EXISTS tenant_amounts".to_owned(),
        3 | 4 => "ALTER TABLE tenant_notes SET (colocate_with = 'tenants')".to_owned(),
        5 => "ALTER TABLE tenant_notes RESET (colocate_with)".to_owned(),
        6 => format!("ALTER TABLE tenants SPLIT AT VALUES ({tenant})"),
        7..10 => AUDIT.to_owned(),
        _ => format!(
            "BEGIN;
             UPDATE tenants SET total = total + 4 WHERE id = {tenant};
             INSERT INTO tenant_entries SELECT {tenant}, id, 1, repeat('e', 100) FROM generate_series({first}, {last}) id
                 ON CONFLICT (tenant, id) DO UPDATE SET amount = tenant_entries.amount + 1;
             INSERT INTO tenant_notes VALUES ({tenant}, {first}, 4, ARRAY[$token])
                 ON CONFLICT (tenant, id) DO UPDATE SET amount = tenant_notes.amount + 4, tokens = tenant_notes.tokens || excluded.tokens;
             COMMIT"
        ),
    }
}
