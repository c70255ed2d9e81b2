//! `cairn generate`: the reference page is current, and man pages and completions cover the verbs.

use crate::process;

const REFERENCE: &str = "../../../docs/reference/cli.md";

fn generate(arguments: &[&str]) -> String {
    let output = process::command().arg("generate").args(arguments).output().expect("the binary runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("the output is UTF-8")
}

#[test]
fn the_command_reference_is_current() {
    let page = generate(&["reference"]);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(REFERENCE, &page).expect("the page can be written");
    }
    let is_current = std::fs::read_to_string(REFERENCE).is_ok_and(|stored| stored == page);
    assert!(is_current, "run `cairn generate reference > docs/reference/cli.md`, or set UPDATE_GOLDENFILES=1");
}

#[test]
fn man_pages_and_completions_cover_nested_verbs() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    generate(&["man", folder.path().join("man1").to_str().expect("a plain path")]);
    let page = std::fs::read_to_string(folder.path().join("man1/cairn-node-drain.1")).expect("the page exists");
    assert!(page.contains("timeout") && page.contains("dbname"), "{page}");
    for shell in ["bash", "zsh", "fish"] {
        assert!(generate(&["completions", shell]).contains("decommission"), "{shell}");
    }
}
