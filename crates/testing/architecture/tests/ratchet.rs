//! Counts that may only fall. A commit that raises one changes its limit here, and its message says why nothing else would do.
//!
//! A count below its limit fails too, so that the next change cannot use up the gain unnoticed.

use std::cmp::Reverse;

use architecture::{members, method_counts};
use env::FastPath;

const FAST_PATHS: usize = 54;

/// The five types with the most methods, in descending order.
const LARGEST_TYPES: [(&str, usize); 5] = [
    ("planner::Binder", 575),
    ("syntax::Parser", 441),
    ("catalog::Catalog", 276),
    ("sqlfuzz::Generator", 124),
    ("catalog::QueryWriter", 117),
];

#[test]
fn fast_paths_only_get_fewer() {
    let count = FastPath::ALL.len();
    assert!(count <= FAST_PATHS, "there are {count} fast paths; delete the ones that the new one covers");
    assert!(count == FAST_PATHS, "lower FAST_PATHS to {count}");
}

#[test]
fn the_largest_types_only_get_smaller() {
    let mut types = Vec::new();
    for member in members() {
        let counts = member.roots().flat_map(|root| method_counts(&root));
        types.extend(counts.map(|(name, methods)| (format!("{}::{name}", member.name), methods)));
    }
    types.sort_by_key(|(name, methods)| (Reverse(*methods), name.clone()));
    let largest: Vec<_> = types.iter().take(LARGEST_TYPES.len()).map(|(name, methods)| (&name[..], *methods)).collect();
    for (name, methods) in &largest {
        let listed = LARGEST_TYPES.iter().find(|(listed, _)| listed == name).or(LARGEST_TYPES.last());
        assert!(
            listed.is_some_and(|(_, limit)| methods <= limit),
            "{name} has grown to {methods} methods; move one of its jobs into a type of its own. The largest are {largest:?}"
        );
    }
    assert!(largest == LARGEST_TYPES, "set LARGEST_TYPES to {largest:?}");
}

#[test]
fn methods_count_in_every_file_but_not_for_traits_or_tests() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    write("lib.rs", "mod a; mod b; pub struct T; impl T { fn one() {} #[cfg(test)] fn for_tests() {} }");
    write(
        "a.rs",
        "use crate::T; impl T { const N: u8 = 0; fn two(&self) {} } impl Drop for T { fn drop(&mut self) {} }",
    );
    write("b.rs", "struct T<X>(X); impl<X> T<X> { fn other() {} } impl crate::T { fn three() {} }");
    assert_eq!(method_counts(&folder.path().join("lib.rs")), [("T".to_owned(), 3), ("T".to_owned(), 1)]);
}
