//! Extensions from `--extension-dir`: installation, updates, membership and dumps.

use std::process::Command;

use crate::process::{psql, temporary_node};
use crate::wire::Wire;

const MEMBERS: &str =
    "SELECT string_agg(identity, ' ' ORDER BY identity) FROM pg_depend, pg_identify_object(classid, objid, 0)
    WHERE deptype = 'e' AND refobjid = (SELECT oid FROM pg_extension WHERE extname = 'pantry')";

/// Each statement with its first value, or the SQLSTATE of its error.
const SCRIPT: &[(&str, &str)] = &[
    (
        "SELECT comment FROM pg_available_extensions WHERE name = 'pantry' AND installed_version IS NULL",
        "what's in stock",
    ),
    ("SELECT max(path) FROM pg_extension_update_paths('pantry') WHERE source = '1.0'", "1.0--1.1--broken"),
    ("CREATE EXTENSION \"../extensions/units\"", "22023"),
    ("CREATE EXTENSION pantry VERSION '7'", "22023"),
    ("CREATE EXTENSION pantry SCHEMA public", "0A000"),
    ("CREATE EXTENSION pantry", "42704"),
    ("CREATE ROLE cook; CREATE ROLE \"o'hara\"; CREATE SCHEMA moved", ""),
    ("SET ROLE cook; CREATE EXTENSION units", "42501"),
    ("GRANT CREATE ON DATABASE cairn TO PUBLIC", ""),
    ("SET ROLE \"o'hara\"; CREATE EXTENSION units", "22P02"),
    ("SET ROLE cook; CREATE EXTENSION pantry CASCADE", "42501"),
    ("SET LOCAL ROLE cook; CREATE EXTENSION units; SELECT installer()", "cook"),
    ("SELECT proowner::regrole FROM pg_proc WHERE proname = 'installer'", "root"),
    ("DROP ROLE cook", "2BP01"),
    ("ALTER EXTENSION units SET SCHEMA moved; SELECT 'kg'::moved.unit", "kg"),
    ("CREATE EXTENSION pantry VERSION '1.0' CASCADE; SHOW work_mem", "4MB"),
    (MEMBERS, "pantry.obsolete() pantry.stock pantry.stock_id_seq"),
    ("DROP FUNCTION pantry.obsolete CASCADE", "2BP01"),
    ("DROP EXTENSION units", "2BP01"),
    ("ALTER EXTENSION pantry SET SCHEMA moved", "0A000"),
    ("CREATE FUNCTION pantry.items() RETURNS bigint RETURN 0; ALTER EXTENSION pantry UPDATE", "55000"),
    ("ALTER EXTENSION pantry UPDATE TO broken", "0A000"),
    ("SELECT version FROM pg_available_extension_versions WHERE name = 'pantry' AND installed", "1.0"),
    ("ALTER EXTENSION pantry UPDATE; CREATE TABLE shelf (); ALTER EXTENSION pantry ADD TABLE shelf", ""),
    (MEMBERS, "pantry.items() pantry.stock pantry.stock_id_seq public.shelf"),
    ("ALTER EXTENSION units ADD TABLE shelf", "55000"),
    ("ALTER EXTENSION pantry DROP TABLE shelf; DROP TABLE shelf", ""),
    ("ALTER EXTENSION pantry UPDATE TO '1.0'", "22023"),
    ("SELECT pg_extension_config_dump('pantry.stock', '')", "0A000"),
    ("INSERT INTO pantry.stock (name) VALUES ('tea'); GRANT UPDATE ON pantry.stock TO cook", ""),
    ("CREATE DATABASE restored", ""),
];

#[test]
fn an_extension_is_installed_updated_dumped_and_dropped() {
    let (folder, node) = temporary_node(&["--extension-dir", "tests/extensions"]);
    let mut wire = Wire::session(&node.sql);
    for (statement, expected) in SCRIPT {
        let replies = wire.query(statement);
        assert_eq!(replies.first.as_deref().unwrap_or(replies.state()), *expected, "{statement}: {replies:?}");
    }

    let (dump, restored) = (folder.path().join("dump.sql"), format!("postgresql://root@{}/restored", node.sql));
    assert!(Command::new("pg_dump").arg("-f").arg(&dump).arg(&node.url).status().expect("pg_dump runs").success());
    let text = std::fs::read_to_string(&dump).expect("the dump exists");
    let grants: Vec<&str> = text.lines().filter(|line| line.starts_with("GRANT")).collect();
    assert_eq!(grants, ["GRANT UPDATE ON TABLE pantry.stock TO cook;"]);
    psql(&restored, &format!("\\i {}", dump.display()));
    assert_eq!(psql(&restored, "SELECT pantry.items(), nextval('pantry.stock_id_seq')"), "2|3\n");

    let left = "SELECT to_regclass('pantry.stock'), string_agg(extname, ' ' ORDER BY extname) FROM pg_extension";
    assert_eq!(psql(&node.url, &format!("DROP OWNED BY cook CASCADE; {left}")), "|citext plpgsql\n");
}
