//! The names that are generated for sequences, indexes and constraints.

#[allow(dead_code, reason = "the tests need only a part of it")]
#[path = "../src/names.rs"]
mod names;

use self::names::{choose, make};

#[test]
fn long_names_keep_their_label() {
    assert_eq!(make("t", Some("a"), "seq"), "t_a_seq");
    assert_eq!(make("t", None, "pkey"), "t_pkey");
    let long = "x".repeat(60);
    // As PostgreSQL 15 names the sequence of a serial column in such a table.
    assert_eq!(make(&long, Some("id"), "seq"), format!("{}_id_seq", "x".repeat(56)));
    assert_eq!(make(&long, Some(&long), "key"), format!("{}_{}_key", "x".repeat(29), "x".repeat(29)));
    assert_eq!(make(&"é".repeat(40), None, "pkey").len(), 63, "29 letters of two bytes and the label");
}

#[test]
fn a_number_makes_a_name_free() {
    let taken = ["t_a_key", "t_a_key1"];
    assert_eq!(choose("t", Some("a"), "key", |name| taken.contains(&name)), "t_a_key2");
}
