//! Checks the rules of docs/internals/architecture.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

fn top() -> PathBuf {
    Path::new("../../..").canonicalize().expect("the workspace is above this crate")
}

/// The crates in dependency order, as the workspace lists them.
fn members() -> Vec<String> {
    let manifest = std::fs::read_to_string(top().join("Cargo.toml")).expect("the workspace has a manifest");
    manifest
        .lines()
        .filter_map(|line| line.trim().strip_prefix("\"crates/")?.split('"').next().map(str::to_owned))
        .collect()
}

/// The names in a crate's `[dependencies]`.
fn dependencies(name: &str) -> Vec<String> {
    let manifest = std::fs::read_to_string(top().join("crates").join(name).join("Cargo.toml"))
        .expect("each member has a manifest");
    let mut section = "";
    let mut out = Vec::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            section = line;
        } else if section == "[dependencies]"
            && let Some((dependency, _)) = line.split_once('=')
        {
            out.push(dependency.trim().trim_end_matches(".workspace").to_owned());
        }
    }
    out
}

#[test]
fn the_crate_graph_is_the_golden_one() {
    let members = members();
    let mut graph = String::new();
    for name in &members {
        let mut edges: Vec<String> =
            dependencies(name).into_iter().filter(|dependency| members.contains(dependency)).collect();
        edges.sort_by_key(|edge| members.iter().position(|member| member == edge));
        writeln!(graph, "{name} -> {}", if edges.is_empty() { "nothing".to_owned() } else { edges.join(", ") })
            .expect("writing to a string works");
    }
    let golden = std::fs::read_to_string(top().join("docs/internals/crate-graph.txt")).unwrap_or_default();
    assert!(
        graph == golden,
        "The edges between crates changed. If that is meant, write why into docs/internals/decisions/ and put this into docs/internals/crate-graph.txt:\n\n{graph}"
    );
}

/// A test file that `all.rs` does not declare would never run.
#[test]
fn no_test_is_forgotten() {
    for name in members() {
        let folder = top().join("crates").join(&name).join("tests");
        let Ok(all) = std::fs::read_to_string(folder.join("all.rs")) else { continue };
        for file in std::fs::read_dir(&folder).expect("it has a file").flatten() {
            let path = file.path();
            let test = path.file_stem().and_then(|stem| stem.to_str()).expect("names are text").to_owned();
            if path.extension().is_some_and(|extension| extension == "rs") && test != "all" {
                assert!(all.contains(&format!("mod {test};\n")), "{} is not named in all.rs beside it", path.display());
            }
        }
    }
}

#[test]
fn crates_depend_only_on_earlier_members() {
    let members = members();
    for (position, name) in members.iter().enumerate() {
        for dependency in dependencies(name) {
            if let Some(other) = members.iter().position(|member| *member == dependency) {
                assert!(other < position, "{name} uses {dependency}, which is below it in the list of members");
            }
        }
    }
}

#[test]
fn engines_stay_in_their_crates() {
    let only: BTreeMap<&str, &str> =
        [("rocksdb", "storage"), ("raft", "ranges"), ("tonic", "rpc"), ("sqlparser", "import"), ("pgwire", "pgfront")]
            .into();
    for name in members() {
        for dependency in dependencies(&name) {
            if let Some(owner) = only.get(dependency.as_str()) {
                assert_eq!(*owner, name, "only `{owner}` may name {dependency}; go through its interface");
            }
        }
    }
}

#[test]
fn every_file_says_what_it_is() {
    let mut silent = Vec::new();
    for name in members() {
        walk(&top().join("crates").join(name).join("src"), &mut |path, text| {
            if !text.trim_start().starts_with("//!") {
                silent.push(path.display().to_string());
            }
        });
    }
    assert!(silent.is_empty(), "begin each of these with a //! paragraph that says what it is:\n{}", silent.join("\n"));
}

const LINES_MAX: usize = 1000;

#[test]
fn files_stay_short() {
    let top = top();
    let mut long = Vec::new();
    for name in members() {
        walk(&top.join("crates").join(name).join("src"), &mut |path, text| {
            let lines = text.lines().count();
            let relative = path.strip_prefix(&top).unwrap_or(path).display().to_string();
            if lines > LINES_MAX {
                long.push(format!("{relative}: {lines} lines, limit {LINES_MAX}"));
            }
        });
    }
    assert!(long.is_empty(), "split these by topic, one idea per file:\n{}", long.join("\n"));
}

#[test]
fn every_dependency_is_used() {
    let mut unused = Vec::new();
    for name in members() {
        let mut code = String::new();
        walk(&top().join("crates").join(&name).join("src"), &mut |_, text| code.push_str(text));
        // Only generated code names prost, the package md-5 is the crate md5, and reqwest is declared for a feature.
        let is_used = |crate_name: &str| {
            code.contains(&format!("{}::", crate_name.replace('-', "_")))
                || matches!(crate_name, "prost" | "tonic-prost" | "md-5" | "reqwest")
        };
        let names = dependencies(&name).into_iter().filter(|dependency| !dependency.starts_with('#'));
        unused
            .extend(names.filter(|dependency| !is_used(dependency)).map(|dependency| format!("{name}: {dependency}")));
    }
    assert!(unused.is_empty(), "remove these dependencies:\n{}", unused.join("\n"));
}

fn is_identifier(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// The first segment of each path that follows `crate::`, also within `crate::{…}`.
fn crate_paths(code: &str) -> impl Iterator<Item = &str> {
    code.split("crate::").skip(1).flat_map(|rest| {
        let paths = rest.strip_prefix('{').and_then(|group| group.split(';').next());
        let paths: Vec<&str> = paths.map_or_else(|| vec![rest], |group| group.split(',').collect());
        paths.into_iter().filter_map(|path| path.trim_start().split(|c| !is_identifier(c)).next())
    })
}

/// For each name that the crate root re-exports, the module that it comes from.
fn reexports(root: &str) -> BTreeMap<&str, &str> {
    let uses = root.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next());
    let uses = uses.filter_map(|path| path.trim_start_matches("crate::").trim_start_matches("self::").split_once("::"));
    uses.flat_map(|(module, names)| names.split(|c| !is_identifier(c)).map(move |name| (name, module))).collect()
}

/// For each folder directly below `src`, the sibling folders that its code names, directly or through a re-export of the crate
/// root. Tests do not count.
fn folder_imports(src: &Path) -> BTreeMap<String, BTreeSet<String>> {
    let entries = std::fs::read_dir(src).expect("each crate has sources").flatten();
    let folders: BTreeSet<String> =
        entries.filter(|entry| entry.path().is_dir()).map(|entry| entry.file_name().to_string_lossy().into()).collect();
    let root = std::fs::read_to_string(src.join("lib.rs")).unwrap_or_default();
    let reexports = reexports(&root);
    let imports_of = |folder: &String| {
        let mut imports = BTreeSet::new();
        let mut add = |path: &Path, text: &str| {
            let code = text.split("#[cfg(test)]\nmod tests {").next().filter(|_| !path.ends_with("tests.rs"));
            let lines = code.unwrap_or("").lines().filter(|line| !line.trim_start().starts_with("//"));
            for name in crate_paths(&lines.collect::<Vec<_>>().join("\n")).filter(|name| !name.is_empty()) {
                let module = folders.get(name).or_else(|| folders.get(*reexports.get(name)?));
                imports.extend(module.filter(|module| *module != folder).cloned());
            }
        };
        walk(&src.join(folder), &mut add);
        let module_file = src.join(folder).with_extension("rs");
        add(&module_file, &std::fs::read_to_string(&module_file).unwrap_or_default());
        (folder.clone(), imports)
    };
    folders.iter().map(imports_of).collect()
}

#[test]
fn folders_do_not_import_each_other() {
    for name in members() {
        let mut graph = folder_imports(&top().join("crates").join(&name).join("src"));
        while let Some(leaf) = graph.iter().find(|(_, imports)| imports.is_empty()).map(|(folder, _)| folder.clone()) {
            graph.remove(&leaf);
            graph.values_mut().for_each(|imports| imports.retain(|import| *import != leaf));
        }
        assert!(graph.is_empty(), "the folders of {name} have an import cycle among: {graph:?}");
    }
}

fn walk(folder: &Path, see: &mut dyn FnMut(&Path, &str)) {
    let Ok(entries) = std::fs::read_dir(folder) else { return };
    for entry in entries.flatten() {
        let path = entry.path();
        if path.is_dir() {
            walk(&path, see);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            see(&path, &std::fs::read_to_string(&path).expect("sources are text"));
        }
    }
}
