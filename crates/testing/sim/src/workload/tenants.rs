//! Writes the rows of tenants in a colocation group, while indexes come and go and the group is split, declared and regrouped.
//! Each tenant's total must equal the sum of its entries and of its notes, and `CHECK TABLE` must pass.
//!
//! A second schema has keys without the tenant, and its tenant table is declared and reset beside the writers. Its accounts change
//! their owners, and its payments reference the accounts of any owner. Each account's balance must equal the sum of its payments.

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

/// A table has one rewrite at a time.
const ERRORS: &[&str] = &[sqlstate::DEADLOCK_DETECTED, sqlstate::OBJECT_IN_USE];

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS tenants (id int PRIMARY KEY, total bigint NOT NULL);
    CREATE TABLE IF NOT EXISTS tenant_entries (tenant bigint REFERENCES tenants, id int, amount int, body text, PRIMARY KEY (tenant, id));
    CREATE TABLE IF NOT EXISTS tenant_notes (tenant int, id int, amount int, tokens bigint[], PRIMARY KEY (tenant, id));
    INSERT INTO tenants SELECT id, 0 FROM generate_series(0, 7) id ON CONFLICT DO NOTHING;
    CREATE TABLE IF NOT EXISTS owners (id int PRIMARY KEY);
    CREATE TABLE IF NOT EXISTS owner_accounts (id int PRIMARY KEY, owner int NOT NULL REFERENCES owners, balance int NOT NULL);
    CREATE TABLE IF NOT EXISTS owner_payments (id bigserial PRIMARY KEY, owner int NOT NULL REFERENCES owners,
        account int NOT NULL REFERENCES owner_accounts, token bigint);
    CREATE INDEX IF NOT EXISTS payments_by_account ON owner_payments (account);
    INSERT INTO owners SELECT generate_series(0, 7) ON CONFLICT DO NOTHING;
    INSERT INTO owner_accounts SELECT id, id % 8, 0 FROM generate_series(0, 29) id ON CONFLICT DO NOTHING";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT count(*) = 8 AND bool_and(
            total = (SELECT coalesce(sum(amount), 0) FROM tenant_entries WHERE tenant = tenants.id)
            AND total = (SELECT coalesce(sum(amount), 0) FROM tenant_notes WHERE tenant = tenants.id)) FROM tenants), 'a total is wrong';
        ASSERT (SELECT count(*) = 30 AND bool_and(balance = (SELECT count(*) FROM owner_payments WHERE account = id_of_account))
            FROM owner_accounts accounts (id_of_account)), 'a balance is wrong';
    END $$;
    CHECK TABLE tenant_entries, owner_accounts, owner_payments";

const TOKENS: &str = "SELECT unnest(tokens) FROM tenant_notes UNION ALL SELECT token FROM owner_payments";

fn next_statement(random: &mut Random) -> String {
    let (tenant, first) = (random.below(8), random.below(30));
    let last = first + 3;
    match random.below(50) {
        0 | 1 => "CREATE INDEX IF NOT EXISTS tenant_amounts ON tenant_entries (tenant, amount)".to_owned(),
        2 => "DROP INDEX IF EXISTS tenant_amounts".to_owned(),
        3 | 4 => "ALTER TABLE tenant_notes SET (colocate_with = 'tenants')".to_owned(),
        5 => "ALTER TABLE tenant_notes RESET (colocate_with)".to_owned(),
        6 => format!("ALTER TABLE tenants SPLIT AT VALUES ({tenant})"),
        7..10 => AUDIT.to_owned(),
        10..13 => format!("CALL cairn.set_tenant_table('owners', buckets => {})", 2 + tenant % 2),
        13 => "CALL cairn.reset_tenant_table()".to_owned(),
        14..17 => format!("UPDATE owner_accounts SET owner = {tenant} WHERE id = {first}"),
        17..19 => format!("SELECT balance FROM owner_accounts WHERE id = {first}"),
        19..32 => format!(
            "BEGIN ISOLATION LEVEL {};
             INSERT INTO owner_payments (owner, account, token) VALUES ({tenant}, {first}, $token);
             UPDATE owner_accounts SET balance = balance + 1 WHERE id = {first};
             COMMIT",
            ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"][random.below(3) as usize]
        ),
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
