//! Runs the same random statements in a database with tenants and in one without, and compares their results.

use env::Knobs;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::sql_client::{connect, connect_to, execute, run, start_cluster};

/// `item` has a home of its own, and `part` that of its item. `tag` has a key of text, and `pair` one that includes the tenant.
const TABLES: &str = "
    CREATE TABLE tenant (id int PRIMARY KEY, n int);
    CREATE TABLE item (id bigint PRIMARY KEY, t int NOT NULL REFERENCES tenant ON DELETE CASCADE ON UPDATE CASCADE,
        parent bigint REFERENCES item ON DELETE SET NULL ON UPDATE CASCADE, n int, UNIQUE (n, t));
    CREATE TABLE part (id int PRIMARY KEY, item bigint NOT NULL REFERENCES item ON DELETE CASCADE ON UPDATE CASCADE,
        other int REFERENCES item DEFERRABLE INITIALLY DEFERRED, n int);
    CREATE TABLE tag (name text PRIMARY KEY, t smallint NOT NULL REFERENCES tenant ON DELETE CASCADE ON UPDATE CASCADE, n int);
    CREATE TABLE pair (n int, t int REFERENCES tenant ON DELETE CASCADE ON UPDATE CASCADE, PRIMARY KEY (n, t));
    CREATE INDEX ON item (t DESC, n);
    CREATE INDEX by_parent ON item (parent, n DESC);
    CREATE INDEX ON part (item);
    CREATE INDEX ON part (other) WHERE n > 5;
    CREATE INDEX ON part (n)";

/// Each `#` becomes a number below 30, and each `@` one below 6.
const STATEMENTS: &[&str] = &[
    "INSERT INTO tenant SELECT generate_series(0, 5), # ON CONFLICT DO NOTHING",
    "INSERT INTO item VALUES (#, @, NULL, #)",
    "INSERT INTO item SELECT id + #, @, id, NULL FROM item WHERE id < 30 ON CONFLICT DO NOTHING",
    "INSERT INTO item SELECT g, g % 6, NULL, NULL FROM generate_series(#, 99) g ON CONFLICT (id) DO NOTHING",
    "INSERT INTO item VALUES (#, @, #, #) ON CONFLICT (id) DO UPDATE SET t = excluded.t, parent = excluded.parent RETURNING *",
    "INSERT INTO part VALUES (#, #, #, #) ON CONFLICT (id) DO UPDATE SET n = excluded.n, other = excluded.other",
    "INSERT INTO part SELECT id, id, NULL, # FROM item WHERE t = @ ON CONFLICT DO NOTHING",
    "INSERT INTO tag VALUES ('n#', @, #) ON CONFLICT (name) DO UPDATE SET t = excluded.t",
    "INSERT INTO pair VALUES (#, @)",
    "UPDATE item SET t = @ WHERE id = # RETURNING *",
    "UPDATE item SET id = # WHERE id = #",
    "UPDATE item SET parent = # WHERE id IN (#, #, #)",
    "UPDATE item SET n = # WHERE id = # AND t <> @",
    "UPDATE part SET item = #, n = # WHERE id = #",
    "UPDATE part SET n = # WHERE other = # AND n > 5",
    "UPDATE tenant SET id = @ WHERE id = @",
    "DELETE FROM item WHERE id = #",
    "DELETE FROM part WHERE item = # OR other = #",
    "DELETE FROM tenant WHERE id = @ AND # < 4",
    "MERGE INTO item USING (VALUES (#)) v (id) ON item.id = v.id WHEN MATCHED THEN UPDATE SET t = @ \
     WHEN NOT MATCHED THEN INSERT VALUES (v.id, @)",
    "SELECT * FROM tenant WHERE id = @",
    "SELECT * FROM item WHERE id = #",
    "SELECT * FROM item WHERE id IN (#, #, #) ORDER BY id DESC FOR UPDATE",
    "SELECT * FROM item WHERE t = @ ORDER BY id",
    "SELECT t, n FROM item WHERE t IN (@, @, @) ORDER BY t DESC, n",
    "SELECT id FROM item WHERE id > # ORDER BY id LIMIT @",
    "SELECT min(id), max(id), count(*) FROM item",
    "SELECT id, t FROM item WHERE parent = # ORDER BY n DESC, id LIMIT 3",
    "SELECT parent, n FROM item WHERE parent = ANY (ARRAY[#, #, #]) ORDER BY parent, n DESC",
    "SELECT id FROM item WHERE parent = # AND t = @.0 ORDER BY id",
    "SELECT id FROM item WHERE parent = # AND t = @ AND n < # ORDER BY id",
    "SELECT id FROM item WHERE parent BETWEEN # AND # OR parent IS NULL AND n = # ORDER BY id",
    "SELECT id FROM item WHERE n = # ORDER BY id",
    "SELECT id FROM part WHERE n = # ORDER BY id",
    "SELECT id FROM part WHERE other = # AND n > 5 ORDER BY id",
    "SELECT a.id, b.id FROM item a JOIN item b ON b.parent = a.id WHERE a.t = @ ORDER BY 1, 2",
    "SELECT a.id, b.n FROM item a LEFT JOIN item b ON b.id = a.parent WHERE a.t = @ ORDER BY 1",
    "SELECT id, (SELECT max(id) FROM part WHERE item = i.id), (SELECT n FROM item WHERE id = i.parent) FROM item i ORDER BY id",
    "SELECT * FROM tag WHERE name = 'n#'",
    "SELECT name FROM tag WHERE name LIKE 'n@%' ORDER BY name",
    "SELECT * FROM pair WHERE n = # ORDER BY t",
    "BEGIN",
    "BEGIN",
    "COMMIT",
    "SAVEPOINT s",
    "ROLLBACK TO s",
];

/// These run outside transaction blocks.
const RARE_STATEMENTS: &[&str] = &[
    "ANALYZE",
    "REINDEX TABLE item",
    "REINDEX TABLE CONCURRENTLY part",
    "TRUNCATE part",
    "DROP INDEX by_parent; CREATE INDEX by_parent ON item (parent, n DESC)",
    "ALTER TABLE part ALTER id TYPE bigint",
    "ALTER TABLE CONCURRENTLY part ALTER id TYPE int",
    "ALTER TABLE part DROP CONSTRAINT part_pkey, ADD PRIMARY KEY (id)",
    "SET cairn.fast_paths = eager",
    "SET cairn.fast_paths = on",
    "SET cairn.random_costs = #",
    "SET default_transaction_isolation = 'read committed'",
    "RESET default_transaction_isolation",
    "CHECK TABLE tenant, item, part, tag, pair",
];

fn instance(template: &str, random: &mut StdRng) -> String {
    let piece = |letter| match letter {
        '#' => random.random_range(0..30).to_string(),
        '@' => random.random_range(0..6).to_string(),
        _ => letter.to_string(),
    };
    template.chars().map(piece).collect()
}

async fn compare(seed: u64, buckets: u32, steps: usize) {
    let cluster = start_cluster(1, Knobs::default()).await;
    let subject = connect(cluster.node(0)).await;
    execute(&subject, &["CREATE DATABASE plain"]).await;
    let (reference, mut random) = (connect_to(cluster.node(0), "plain").await, StdRng::seed_from_u64(seed));
    execute(&subject, &[TABLES]).await;
    execute(&reference, &[TABLES]).await;
    for step in 0..steps {
        let mut statements = vec![instance(STATEMENTS[random.random_range(0..STATEMENTS.len())], &mut random)];
        if step % 25 == 0 {
            let rare = instance(RARE_STATEMENTS[random.random_range(0..RARE_STATEMENTS.len())], &mut random);
            statements.extend(["COMMIT".to_owned(), rare]);
        }
        for statement in statements {
            let (found, expected) = (run(&subject, &statement).await, run(&reference, &statement).await);
            assert_eq!(found, expected, "seed {seed}, step {step}: {statement}");
            assert!(!["42601", "0A000", "XX000", "XX001", "XX002"].contains(&found.as_str()), "{statement}: {found}");
            if found == "25P02" {
                execute(&subject, &["ROLLBACK"]).await;
                execute(&reference, &["ROLLBACK"]).await;
            }
        }
        if step == 100 {
            execute(&subject, &[&format!("CALL cairn.set_tenant_table('tenant', buckets => {buckets})")]).await;
        }
    }
    execute(&subject, &["ROLLBACK", "CHECK TABLE tenant, item, part, tag, pair"]).await;
    assert_eq!(run(&subject, "SELECT count(DISTINCT table_id) FROM cairn.tenant_members").await, "5");
}

#[tokio::test(start_paused = true)]
async fn tenants_that_share_buckets_change_no_result() {
    compare(1, 4, 2500).await;
}

#[tokio::test(start_paused = true)]
async fn tenants_with_buckets_of_their_own_change_no_result() {
    compare(2, 251, 1500).await;
}
