//! The catalog queries for one tenant or one table do not generate the rows of the others.

use sql::session::Session;

use crate::allocations::allocated_bytes;
use crate::support::{block_on, connect, last_value, must, new_session, server};

/// Queries of the forms that drivers, ORMs and psql send.
const QUERIES: &[&str] = &[
    "SELECT n.nspname, c.relname, a.attname, t.typname, pg_get_expr(d.adbin, d.adrelid)
     FROM pg_namespace n JOIN pg_class c ON c.relnamespace = n.oid JOIN pg_attribute a ON a.attrelid = c.oid
     JOIN pg_type t ON t.oid = a.atttypid LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
     WHERE a.attnum > 0 AND n.nspname LIKE 'tenant1' AND c.relname LIKE 'item'",
    "SELECT k.conname, p.oid::regclass, a.attname
     FROM pg_constraint k JOIN pg_class t ON t.oid = k.conrelid JOIN pg_class p ON p.oid = k.confrelid
     JOIN pg_namespace n ON n.oid = k.connamespace JOIN pg_attribute a ON a.attrelid = t.oid AND a.attnum = k.conkey[1]
     WHERE k.contype = 'f' AND t.relname = 'item' AND n.nspname = ANY (current_schemas(false))",
    "SELECT c.relname FROM pg_class c LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
     WHERE n.nspname = ANY (current_schemas(false)) AND c.relkind IN ('r', 'p')",
    "SELECT t.oid, t.typname, r.rngsubtype FROM pg_type t LEFT JOIN pg_range r ON r.rngtypid = t.oid
     WHERE t.typtype IN ('r', 'e', 'd')",
    "SELECT n.nspname, c.relname FROM pg_class c LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
     WHERE c.relname OPERATOR(pg_catalog.~) '^(item)$' COLLATE pg_catalog.default AND pg_table_is_visible(c.oid)",
    "SELECT typname FROM pg_type WHERE typname IN ('int4', '_text', 'numeric')",
    "SELECT c.constraint_name, k.column_name FROM information_schema.table_constraints c
     JOIN information_schema.key_column_usage k USING (constraint_schema, constraint_name)
     WHERE c.table_schema = 'tenant1' AND c.table_name = 'item'",
    "SELECT relname, n_tup_ins FROM pg_stat_user_tables WHERE schemaname = 'tenant1'",
];

async fn with_tenants<T>(tenants: usize, work: impl AsyncFnOnce(&mut Session) -> T) -> T {
    let server = server(Vec::new()).await;
    let mut session = connect(&server).await;
    add_tenants(&mut session, 0..tenants).await;
    must(&mut session, "SET search_path = tenant1").await;
    work(&mut session).await
}

async fn add_tenants(session: &mut Session, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let table = format!("tenant{number}.item");
        let columns = format!("id int PRIMARY KEY, parent int REFERENCES {table}, name text DEFAULT 'new'");
        must(session, &format!("CREATE SCHEMA tenant{number}; CREATE TABLE {table} ({columns})")).await;
        must(session, &format!("INSERT INTO {table} VALUES (1)")).await;
    }
}

/// The least number of bytes that each query allocates in a few runs.
async fn allocations(session: &mut Session) -> Vec<usize> {
    let mut all = Vec::new();
    for query in QUERIES {
        let mut least = usize::MAX;
        for _ in 0..4 {
            let before = allocated_bytes();
            assert!(!must(session, query).await.rows.is_empty(), "{query}");
            least = least.min(allocated_bytes() - before);
        }
        all.push(least);
    }
    all
}

#[test]
fn queries_for_one_tenant_cost_about_the_same_beside_100_and_400_others() {
    let [few, many] = [100, 400].map(|tenants| block_on(with_tenants(tenants, allocations)));
    for ((query, few), many) in QUERIES.iter().zip(few).zip(many) {
        assert!(many <= 2 * few, "{many} bytes against {few} for {query}");
    }
}

#[test]
fn plans_for_few_tenants_are_replaced_when_there_are_many() {
    let fresh = block_on(with_tenants(300, allocations));
    let grown = block_on(with_tenants(5, async |session: &mut Session| {
        allocations(session).await;
        add_tenants(session, 5..300).await;
        allocations(session).await
    }));
    for ((query, fresh), grown) in QUERIES.iter().zip(fresh).zip(grown) {
        assert!(2 * grown <= 3 * fresh, "{grown} bytes against {fresh} for {query}");
    }
}

#[test]
fn restricted_views_return_what_whole_ones_do() {
    let many_keys = "SELECT n.nspname, a.attname FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
        JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relname LIKE 'it%' AND a.attnum > 0";
    // The rows of a single view also keep their order.
    let ordered = [
        "SELECT oid, relname FROM pg_class WHERE relname LIKE 'item%'",
        "SELECT oid, relname FROM pg_class WHERE pg_table_is_visible(oid)",
        "SELECT oid, typname FROM pg_type WHERE typname ~ '^_?item$'",
        "SELECT oid, typname FROM pg_type WHERE typname LIKE '\\_item'",
        "SELECT nspname FROM pg_namespace WHERE nspname ^@ 'tenant1'",
        "SELECT table_schema, table_name FROM information_schema.tables WHERE table_schema LIKE 'tenant2%'",
        "SELECT oid, conname FROM pg_constraint WHERE conname LIKE 'item_p%'",
    ];
    block_on(with_tenants(40, async |session: &mut Session| {
        for query in QUERIES.iter().chain([&many_keys]).chain(&ordered) {
            let mut results = Vec::new();
            for mode in ["on", "off"] {
                must(session, &format!("SET cairn.fast_paths = {mode}")).await;
                let mut rows = must(session, query).await.rows;
                if !ordered.contains(query) {
                    rows.sort();
                }
                results.push(rows);
            }
            assert!(!results[0].is_empty(), "{query}");
            assert_eq!(results[0], results[1], "{query}");
        }
    }));
}

#[tokio::test(start_paused = true)]
async fn a_lookup_by_the_referenced_table_finds_colocated_ones() {
    let mut session = new_session().await;
    must(&mut session, "CREATE TABLE tenant (id int PRIMARY KEY)").await;
    must(&mut session, "CREATE TABLE note (tenant int PRIMARY KEY) WITH (colocate_with = 'tenant')").await;
    let query = "SELECT objid::regclass FROM pg_depend WHERE refobjid = 'tenant'::regclass AND deptype = 'n'";
    assert_eq!(last_value(&mut session, query).await, "note");
}

#[test]
fn the_size_of_a_database_has_that_of_each_table() {
    block_on(with_tenants(40, async |session: &mut Session| {
        let rest = "SELECT pg_database_size(current_database()) - sum(pg_total_relation_size(oid))
            FROM pg_class WHERE relname = 'item'";
        must(session, "CREATE INDEX dropped ON tenant7.item (name); INSERT INTO tenant7.item VALUES (2)").await;
        must(session, "INSERT INTO tenant7.item SELECT generate_series(3, 400)").await;
        must(session, "DROP INDEX tenant7.dropped").await;
        let descriptors = last_value(session, rest).await;
        for (tenant, rows) in [(0, 700), (1, 20), (20, 255), (39, 300)] {
            must(session, &format!("INSERT INTO tenant{tenant}.item SELECT generate_series(2, {rows})")).await;
            assert_eq!(last_value(session, rest).await, descriptors);
        }
        must(session, "DELETE FROM tenant7.item; DELETE FROM tenant39.item").await;
        assert_eq!(last_value(session, rest).await, descriptors);
    }));
}
