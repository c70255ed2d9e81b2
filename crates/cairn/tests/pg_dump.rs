//! PostgreSQL's own `pg_dump` and `pg_restore` against a node. The test is skipped where they are not installed.

use std::path::Path;
use std::process::Command;

use crate::process;

/// Runs a client program, which must succeed without a warning, and returns its output.
#[track_caller]
fn client(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().expect("the program starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && errors.is_empty(), "{program} {arguments:?}: {errors}");
    String::from_utf8(output.stdout).expect("the output is UTF-8")
}

#[track_caller]
fn psql(url: &str, flag: &str, input: &str) -> String {
    client("psql", &["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", url, flag, input])
}

/// A plain dump without the lines that hold a random key, and sorted, because a dump lists rows in no defined order.
fn dump_lines(url: &str) -> Vec<String> {
    let dump = client("pg_dump", &[url]);
    let is_key = |line: &&str| line.starts_with("\\restrict") || line.starts_with("\\unrestrict");
    let mut lines: Vec<String> = dump.lines().filter(|line| !is_key(line)).map(str::to_owned).collect();
    lines.sort();
    lines
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}

#[test]
fn a_dump_restores_to_an_equal_database() {
    if ["psql", "pg_dump", "pg_restore"].iter().any(|program| Command::new(program).arg("--version").output().is_err())
    {
        eprintln!("skipped: PostgreSQL's client programs are not installed");
        return;
    }
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = process::Node::start(&folder.path().join("node"), &[]);
    let [original, from_text, from_archive] = ["original", "from_text", "from_archive"].map(|name| {
        psql(&node.url, "-c", &format!("CREATE DATABASE {name}"));
        format!("postgresql://root@{}/{name}", node.sql)
    });
    psql(&original, "-f", "tests/pg_dump/library.sql");

    let (script, archive) = (folder.path().join("dump.sql"), folder.path().join("dump"));
    client("pg_dump", &["-f", text(&script), &original]);
    client("pg_dump", &["-Fc", "-f", text(&archive), &original]);
    psql(&from_text, "-f", text(&script));
    client("pg_restore", &["--exit-on-error", "-d", &from_archive, text(&archive)]);

    let expected = dump_lines(&original);
    assert!(!expected.iter().any(|line| line.contains("cairn.") || line.starts_with("REVOKE")), "{expected:#?}");
    for restored in [from_text, from_archive] {
        assert_eq!(dump_lines(&restored), expected);
        let next_book = "INSERT INTO stacks.books (isbn, title) VALUES ('3', 'New') RETURNING id, mark, pages";
        assert_eq!(psql(&restored, "-c", next_book), "3|894|2\n");
        assert_eq!(
            psql(&restored, "-c", "SELECT nextval('unused'), until FROM \"Front Desk\".overdue"),
            "12|2030-05-05\n"
        );
    }
}
