//! The rules for crates and their dependencies.

use architecture::{Member, members, rust_files, workspace_root};

/// The folders of `crates/`. A crate may use its own layer and those before it.
const LAYERS: [&str; 7] = ["base", "values", "kv", "query", "data", "server", "testing"];

/// The members that `member` uses directly, in the order of the workspace.
fn used_by<'a>(member: &Member, members: &'a [Member]) -> Vec<&'a Member> {
    members.iter().filter(|other| member.dependencies().contains(&other.name.as_str())).collect()
}

fn reaches(member: &Member, name: &str, members: &[Member]) -> bool {
    used_by(member, members).into_iter().any(|used| used.name == name || reaches(used, name, members))
}

#[test]
fn the_crate_graph_is_the_golden_one() {
    let members = members();
    let line = |member: &Member| {
        let edges: Vec<&str> = used_by(member, &members).iter().map(|used| used.name.as_str()).collect();
        format!("{} -> {}\n", member.name, if edges.is_empty() { "nothing".to_owned() } else { edges.join(", ") })
    };
    let graph: String = members.iter().map(line).collect();
    let golden = std::fs::read_to_string(workspace_root().join("docs/internals/crate-graph.txt")).unwrap_or_default();
    assert!(
        graph == golden,
        "The edges between crates changed. If that is meant, write why into docs/internals/decisions/ and put this into docs/internals/crate-graph.txt:\n\n{graph}"
    );
}

/// The other tests know a dependency only by its key in `[dependencies]`.
#[test]
fn dependencies_are_declared_plainly() {
    for member in members() {
        assert!(!member.manifest.contains_key("target"), "{} has dependencies for one target", member.name);
        for name in member.dependencies() {
            let is_renamed = member.manifest["dependencies"][name].get("package").is_some();
            assert!(!is_renamed, "{} renames a package to {name}", member.name);
        }
    }
}

#[test]
fn crates_depend_only_on_earlier_members() {
    let members = members();
    for (position, member) in members.iter().enumerate() {
        if let Some(later) = used_by(member, &members[position..]).first() {
            panic!("{} uses {}, which is below it in the list of members", member.name, later.name);
        }
    }
}

#[test]
fn crates_keep_to_their_layers() {
    let members = members();
    let rank = |member: &Member| LAYERS.iter().position(|layer| *layer == member.layer).expect("the layer is known");
    for member in &members {
        for used in used_by(member, &members) {
            let is_optional_verb = member.name == "cairn" && member.is_optional(&used.name);
            assert!(
                rank(used) <= rank(member) || is_optional_verb,
                "{}/{} may not use {}/{}",
                member.layer,
                member.name,
                used.layer,
                used.name
            );
        }
    }
}

#[test]
fn descriptors_and_plans_know_no_transactions() {
    let members = members();
    for name in ["catalog", "planner"] {
        let member = members.iter().find(|member| member.name == name).expect("the crate exists");
        assert!(!reaches(member, "rpc", &members), "{name} depends on `txn` or `rpc`; use `catalog_store` for that");
    }
}

#[test]
fn engines_stay_in_their_crates() {
    let owners = [
        ("rocksdb", "storage"),
        ("raft", "ranges"),
        ("tonic", "rpc"),
        ("sqlparser", "import"),
        ("pgwire", "pgfront"),
        ("object_store", "external"),
    ];
    for member in members() {
        for (engine, owner) in owners.into_iter().filter(|(engine, _)| member.dependencies().contains(engine)) {
            assert_eq!(owner, member.name, "only `{owner}` may name {engine}; go through its interface");
        }
    }
}

#[test]
fn every_dependency_is_used() {
    let mut unused = Vec::new();
    for member in members() {
        let code: String = rust_files(&member.folder.join("src")).into_iter().map(|(_, text)| text).collect();
        // Only generated code names prost, the package md-5 is the crate md5, and reqwest is declared for a feature.
        let is_used = |name: &str| {
            code.contains(&format!("{}::", name.replace('-', "_")))
                || matches!(name, "prost" | "tonic-prost" | "md-5" | "reqwest")
        };
        let names = member.dependencies().into_iter().filter(|dependency| !is_used(dependency));
        unused.extend(names.map(|dependency| format!("{}: {dependency}", member.name)));
    }
    assert!(unused.is_empty(), "remove these dependencies:\n{}", unused.join("\n"));
}

/// Each test binary links everything below it once more. A test file that `all.rs` does not declare would never run.
#[test]
fn integration_tests_are_one_binary() {
    for member in members() {
        let folder = member.folder.join("tests");
        let files: Vec<_> =
            rust_files(&folder).into_iter().filter(|(path, _)| path.parent() == Some(&folder)).collect();
        let autotests = member.manifest["package"].get("autotests").and_then(|value| value.as_bool()).unwrap_or(true);
        if autotests && files.len() <= 1 {
            continue;
        }
        assert!(!autotests, "{}: set `autotests = false`, and declare the test files in tests/all.rs", member.name);
        let targets = member.manifest.get("test").and_then(|targets| targets.as_array()).into_iter().flatten();
        // A binary with a harness of its own cannot be part of `all.rs`.
        let targets =
            targets.filter(|target| target.get("harness").and_then(|value| value.as_bool()) != Some(false)).count();
        assert_eq!(targets, 1, "{} must have one [[test]], tests/all.rs", member.name);
        let all = std::fs::read_to_string(folder.join("all.rs")).expect("the one binary is tests/all.rs");
        for (path, _) in files {
            let test = path.file_stem().and_then(|stem| stem.to_str()).expect("names are text");
            assert!(test == "all" || all.contains(&format!("mod {test};\n")), "all.rs lacks {}", path.display());
        }
    }
}
