//! Databases with a linguistic default collation.

use external::ExternalDir;

use crate::backup::Cluster;
use crate::support;

const ENGLISH: &str = "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'";
const SORTED: &str = "SELECT string_agg(x, ' ' ORDER BY x) FROM unnest('{Zoe,adam,Äke}'::text[]) x";

#[test]
fn statements_have_the_results_of_postgres() {
    check_script(ENGLISH, include_str!("database_collation.sql"));
}

#[test]
fn a_locale_of_the_c_library_has_its_order() {
    check_script("LOCALE 'en_US.utf8'", include_str!("c_library_order.sql"));
}

/// Runs the statements of `script` in a database with these options. A line that begins with `-- = ` has the expected result.
fn check_script(options: &str, script: &str) {
    support::block_on(async {
        let server = support::server(Vec::new()).await;
        support::must(&mut support::connect(&server).await, &format!("CREATE DATABASE en {options}")).await;
        let startup = sql::session::Startup { user: "root".into(), database: "en".into(), ..Default::default() };
        let mut session = sql::session::Session::connect(&server, startup).await.unwrap();
        let (mut lines, mut differences) = (script.lines().peekable(), Vec::new());
        while let Some(statement) = lines.find(|line| line.ends_with(';')) {
            let expected = lines.peek().and_then(|line| line.strip_prefix("-- = ")).unwrap_or_default();
            let line =
                |row: Vec<Option<String>>| row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|");
            let found = match support::run(&mut session, statement).await {
                Ok(answer) => answer.rows.into_iter().map(line).collect::<Vec<_>>().join(", "),
                Err(error) => error.state().to_owned(),
            };
            if found != expected {
                differences.push(format!("{statement}\n{found}\n{expected}"));
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n\n"));
        support::must(&mut session, "CHECK TABLE").await;
    });
}

#[tokio::test(start_paused = true)]
async fn searches_read_few_entries() {
    const SETUP: &str = "CREATE EXTENSION pg_trgm;
        CREATE TABLE item (name text PRIMARY KEY, n int, code varchar(9), slug text, note text);
        INSERT INTO item SELECT 'w' || w, n, 'c' || w, 's' || w, 'n' || w
            FROM generate_series(1, 2000) n, to_char(n, 'FM0000') w;
        CREATE INDEX ON item (code DESC);
        CREATE UNIQUE INDEX ON item (slug text_pattern_ops);
        CREATE INDEX ON item ((n::text));
        CREATE INDEX ON item USING gin (note gin_trgm_ops);
        CREATE FUNCTION items() RETURNS SETOF item LANGUAGE sql STABLE AS 'SELECT * FROM item'";
    const SEARCHES: [&str; 16] = [
        "SELECT * FROM item WHERE name = 'w0120'",
        "SELECT * FROM item WHERE name IN ('w0120', 'w0121')",
        "SELECT * FROM item WHERE name > 'w1995'",
        "SELECT * FROM item WHERE name LIKE 'w012%'",
        "SELECT * FROM item WHERE name ^@ 'w012'",
        "SELECT * FROM item WHERE (name, n) > ('w0120', 0) ORDER BY name, n LIMIT 5",
        "SELECT max(name) FROM item",
        "SELECT code FROM item WHERE code LIKE 'c012%'",
        "SELECT code FROM item ORDER BY code DESC LIMIT 5",
        "SELECT * FROM item WHERE slug = 's0120'",
        "SELECT * FROM item WHERE slug LIKE 's012%'",
        "SELECT * FROM item WHERE n::text = '120'",
        "SELECT * FROM item WHERE name = current_user::text",
        "SELECT * FROM item a JOIN item b ON b.name = a.name WHERE a.name = 'w0120'",
        "SELECT * FROM item WHERE note ILIKE '%N1234%'",
        "SELECT * FROM items() WHERE name = 'w0120'",
    ];
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    for (database, locale) in [("icu", ENGLISH), ("libc", "LOCALE 'en_US.UTF-8'")] {
        cluster.run(&format!("CREATE DATABASE {database} {locale}")).await;
        cluster.connect("root", database).await;
        cluster.run(SETUP).await;
        for search in SEARCHES {
            let plan = cluster.run(&format!("EXPLAIN ANALYZE {search}")).await;
            let entries = plan.split_once(" entries=").and_then(|(_, rest)| rest.split_whitespace().next());
            assert!(entries.unwrap().parse::<u32>().unwrap() <= 300, "{search}\n{plan}");
            assert!(!search.starts_with("SELECT code") || plan.contains("Index Only Scan"), "{search}\n{plan}");
        }
        let by_prefix = "SELECT min(code), count(*) FROM item WHERE code LIKE 'c012%' AND name LIKE 'w01%'";
        assert_eq!(cluster.run(by_prefix).await, "c0120|10");
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_has_the_locale_of_its_options_or_of_its_template() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    for (name, options, shown, sorted) in [
        ("plain", "", "c|C.UTF-8|C.UTF-8||f", "Zoe adam Äke"),
        ("english", "LOCALE 'en_US.UTF-8'", "c|en_US.UTF-8|en_US.UTF-8||t", "adam Äke Zoe"),
        ("copy", "TEMPLATE english STRATEGY wal_log", "c|en_US.UTF-8|en_US.UTF-8||t", "adam Äke Zoe"),
        ("swedish", "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'sv'", "i|C.UTF-8|C.UTF-8|sv|t", "adam Zoe Äke"),
        ("mixed", "LC_COLLATE 'C' LC_CTYPE 'en_US.utf8'", "c|C|en_US.utf8||f", "Zoe adam Äke"),
        ("built", "LOCALE_PROVIDER builtin BUILTIN_LOCALE 'C' LC_COLLATE 'en_US'", "c|C|C||f", "Zoe adam Äke"),
        // Released programs rely on a warning here.
        ("kept", "TEMPLATE plain STRATEGY wal_log LOCALE 'en_US'", "c|C.UTF-8|C.UTF-8||f", "Zoe adam Äke"),
    ] {
        cluster.connect("root", "cairn").await;
        cluster.run(&format!("CREATE DATABASE {name} {options}")).await;
        cluster.connect("root", name).await;
        let locale = "SELECT datlocprovider, datcollate, datctype, daticulocale,
            (datcollversion = pg_database_collation_actual_version(oid)) IS TRUE
            FROM pg_database WHERE datname = current_database()";
        assert_eq!([cluster.run(locale).await, cluster.run(SORTED).await], [shown, sorted], "{name}");
    }
    assert!(cluster.fails("CREATE DATABASE other TEMPLATE english LOCALE 'C'").await.starts_with("22023"));
    assert!(cluster.fails(&format!("CREATE DATABASE other {ENGLISH} ICU_RULES '&b<a'")).await.starts_with("0A000"));
}

#[tokio::test(start_paused = true)]
async fn a_database_and_its_copies_keep_their_collation_version() {
    const ORDER: &str = r#"SELECT min(w), 'a c' < 'ab' COLLATE "en_US", '"B"'::jsonb < '"a"' FROM word"#;
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    cluster.run("CREATE DATABASE old LOCALE 'en_US.utf8' COLLATION_VERSION '49.0.2.4'").await;
    cluster.run("CREATE DATABASE new LOCALE 'en_US.utf8'").await;
    cluster.connect("root", "old").await;
    cluster.run("CREATE TABLE word (w text PRIMARY KEY); INSERT INTO word VALUES ('ab'), ('a c')").await;
    cluster.connect("root", "cairn").await;
    cluster.run("CREATE DATABASE copy TEMPLATE old STRATEGY wal_log").await;
    cluster.run("BACKUP TO 'file:a'").await;
    cluster.run("RESTORE DATABASE old AS again FROM 'file:a'").await;
    assert!(cluster.fails("RESTORE TABLE old.public.word AS new.public.word FROM 'file:a'").await.starts_with("0A000"));
    for name in ["old", "copy", "again"] {
        cluster.connect("root", name).await;
        assert_eq!(cluster.run(ORDER).await, "a c|t|t", "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_keeps_its_tokens_and_stems() {
    const SEARCH: &str = "SELECT to_tsvector('russian', body), to_tsquery('russian', 'ёлки') FROM page
        WHERE to_tsvector('russian', body) @@ to_tsquery('russian', 'ёлки')";
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    cluster.run("CREATE DATABASE old COLLATION_VERSION '49.0.2.4'").await;
    for (name, expected) in [("old", "'x':2 'ёлки':1|'ёлки'"), ("cairn", "'елк':1|'елк'")] {
        cluster.connect("root", name).await;
        cluster.run("CREATE TABLE page (body text); INSERT INTO page VALUES ('ёлки <style>x</style>')").await;
        cluster.run("CREATE INDEX ON page USING gin (to_tsvector('russian', body))").await;
        assert_eq!(cluster.run(SEARCH).await, expected, "{name}");
    }
    cluster.run("BACKUP TO 'file:a'").await;
    let error = cluster.fails("RESTORE TABLE old.public.page AS cairn.public.other FROM 'file:a'").await;
    assert!(error.starts_with("0A000"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn only_ascii_has_a_case_under_the_ctype_c() {
    const CASE: &str = r"SELECT upper(w), capitals, w ILIKE 'ÉA', w ILIKE ANY ('{ÉA}'), regexp_replace(w, '\w', '_'),
        collation for (lower(w)), (SELECT count(*) FROM word WHERE w ~* 'É') FROM word";
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    for (name, options) in [("plain", "LOCALE 'C'"), ("sorted", "LC_COLLATE 'en_US.utf8' LC_CTYPE 'C'")] {
        cluster.connect("root", "cairn").await;
        cluster.run(&format!("CREATE DATABASE {name} {options}")).await;
        cluster.connect("root", name).await;
        cluster
            .run("CREATE TABLE word (w text PRIMARY KEY, capitals text GENERATED ALWAYS AS (upper(w)) STORED)")
            .await;
        cluster.run("INSERT INTO word VALUES ('éa')").await;
        assert_eq!(cluster.run(CASE).await, "éA|éA|f|f|é_|\"default\"|0", "{name}");
        let search =
            "SELECT to_tsvector('simple', 'École—Über «x» a-é1 €5 <é>z</é> É.txt'), to_tsquery('french', 'Écoles')";
        let lexemes = "'a':4 'a-é1':3 'txt':11 'z':8 '«x»':2 'É':10 'École—Über':1 'é':7,9 'é1':5 '€5':6|'Écol'";
        assert_eq!(cluster.run(search).await, lexemes, "{name}");
        let spaces = r"SELECT to_tsvector('simple', t) @@ websearch_to_tsquery('simple', t), length(t::tsvector)
            FROM (VALUES (E'10\u00a0kg'), (E'a\u3000b')) texts (t)";
        assert_eq!(cluster.run(spaces).await, "t|1\nt|1", "{name}");
    }
    cluster.run("CREATE DATABASE icu LOCALE_PROVIDER icu ICU_LOCALE 'en-US' LOCALE 'C'").await;
    cluster.connect("root", "icu").await;
    assert_eq!(cluster.run("SELECT to_tsvector('simple', 'ÜBER €'), lower('Ü')").await, "'Über':1 '€':2|ü");
    assert!(cluster.fails("CREATE DATABASE other TEMPLATE plain LC_CTYPE 'C.UTF-8'").await.starts_with("22023"));
}

#[tokio::test(start_paused = true)]
async fn a_restore_keeps_the_order() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    cluster.run(&format!("CREATE DATABASE en {ENGLISH}")).await;
    cluster.connect("root", "en").await;
    let tables = "CREATE TABLE word (w text PRIMARY KEY); CREATE TABLE number (n int PRIMARY KEY);
        CREATE INDEX ON word (lower(w)); INSERT INTO word VALUES ('Zoe'), ('adam')";
    cluster.run(tables).await;
    cluster.run("BACKUP TO 'file:a'").await;
    cluster.run("RESTORE DATABASE en AS again FROM 'file:a'").await;
    cluster.run("RESTORE TABLE word AS again.public.second FROM 'file:a'").await;
    cluster.run("RESTORE TABLE number AS cairn.public.number FROM 'file:a'").await;
    assert!(cluster.fails("RESTORE TABLE word AS cairn.public.word FROM 'file:a'").await.starts_with("0A000"));
    cluster.connect("root", "again").await;
    cluster.run("CHECK TABLE").await;
    for table in ["word", "second"] {
        assert_eq!(cluster.run(&format!("SELECT w FROM {table} WHERE w > 'A' ORDER BY w")).await, "adam\nZoe");
    }
}
