//! Which ways of naming an item count as an import. In each case `b.rs` imports `a.rs`, and the case is the way back.

use architecture::Imports;

/// Whether `a.rs`, with this code added, is in a cycle with `b.rs`. `root` is added to `lib.rs`.
fn closes_cycle(root: &str, code: &str) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| std::fs::write(folder.path().join(name), text).unwrap();
    write("lib.rs", format!("mod a; mod b; {root}"));
    write("a.rs", format!("pub struct A; {code}"));
    write("b.rs", "pub struct B(crate::a::A); pub fn make() {}".to_owned());
    let cycles = Imports::read(&folder.path().join("lib.rs")).cycles();
    cycles.iter().for_each(|cycle| assert_eq!(cycle.files, ["a.rs".into(), "b.rs".into()].into()));
    !cycles.is_empty()
}

#[test]
fn every_way_to_name_an_item_is_an_import() {
    for (root, code) in [
        ("", "use crate::b::B;"),
        ("", "use super::{b::{B as Other}};"),
        ("", "use crate::b::{self}; fn f() { b::make() }"),
        ("", "use crate::b::*; fn f(_: Vec<B>) {}"),
        ("", "fn f() { use crate::b::B; }"),
        ("", "fn f() { assert!(g([crate::b::B::new()])) }"),
        ("", "mod inner { use super::super::b::B; }"),
        ("", "pub use crate::b::B; impl B {}"),
        ("pub use b::B as Renamed;", "use crate::Renamed;"),
        ("pub use a::*; pub use b::*;", "use crate::*; impl B {}"),
    ] {
        assert!(closes_cycle(root, code), "{root} {code}");
    }
}

#[test]
fn reexports_methods_tests_and_other_crates_are_no_imports() {
    for (root, code) in [
        ("", "pub use crate::b::B;"),
        ("", "use crate::b::*; fn f(x: X) { x.make(); assert!(x.make()) }"),
        ("", "#[cfg(test)] mod tests { use crate::b::B; }"),
        ("", "use other::b::B;"),
        ("pub use b::*;", "use crate::*; struct B; impl B {}"),
    ] {
        assert!(!closes_cycle(root, code), "{root} {code}");
    }
}

#[test]
fn folders_can_form_a_cycle_although_their_files_do_not() {
    let source = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("lib.rs", "mod a; mod b;"),
        ("a.rs", "pub mod leaf; use crate::b::B;"),
        ("a/leaf.rs", "pub struct Leaf;"),
        ("b/mod.rs", "pub struct B(crate::a::leaf::Leaf);"),
    ] {
        let path = source.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let imports = Imports::read(&source.path().join("lib.rs"));
    assert!(imports.cycles().is_empty());
    let cycles: Vec<String> = imports.between_folders(source.path()).cycles().iter().map(ToString::to_string).collect();
    assert_eq!(cycles, ["a cycle of 2:\n  a -> b: B\n  b -> a: Leaf\n"]);
}
