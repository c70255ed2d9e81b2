//! The rules for files and the imports between them.

use std::path::{Path, PathBuf};

use architecture::{Cycle, Imports, members, rust_files};

const LINES_MAX: usize = 1000;

/// The most files that may import each other. It allows for types and functions that are really recursive.
const CYCLE_FILES_MAX: usize = 6;

fn sources() -> Vec<(PathBuf, String)> {
    members().iter().flat_map(|member| rust_files(&member.folder.join("src"))).collect()
}

#[test]
fn every_file_says_what_it_is() {
    let silent = sources().into_iter().filter(|(_, text)| !text.trim_start().starts_with("//!"));
    let silent: Vec<PathBuf> = silent.map(|(path, _)| path).collect();
    assert!(silent.is_empty(), "begin each of these with a //! paragraph that says what it is: {silent:#?}");
}

#[test]
fn files_stay_short() {
    let long = sources().into_iter().filter(|(_, text)| text.lines().count() > LINES_MAX);
    let long: Vec<PathBuf> = long.map(|(path, _)| path).collect();
    assert!(long.is_empty(), "split these by topic, into files of at most {LINES_MAX} lines: {long:#?}");
}

#[test]
fn folders_have_no_import_cycles_and_files_only_small_ones() {
    let mut findings = String::new();
    for member in members() {
        let source = member.folder.join("src");
        // The binder follows the grammar of SQL, in which queries and expressions contain each other.
        let is_binder = |file: &Path| member.name == "planner" && file.starts_with("bind");
        let is_allowed =
            |cycle: &Cycle| cycle.files.len() <= CYCLE_FILES_MAX || cycle.files.iter().all(|file| is_binder(file));
        for root in member.roots() {
            let imports = Imports::read(&root);
            let of_files = imports.cycles().into_iter().filter(|cycle| !is_allowed(cycle));
            for cycle in of_files.chain(imports.between_folders(&source).cycles()) {
                findings.push_str(&format!("{} has {cycle}", member.name));
            }
        }
    }
    assert!(findings.is_empty(), "move what both sides need into a file that imports neither:\n{findings}");
}
