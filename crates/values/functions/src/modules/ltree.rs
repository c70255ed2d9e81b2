//! The functions and operators of the extension ltree.

use sqlstate::{SqlError, SqlResult};
use types::convert::{FromDatum, IntoDatum};
use types::modules::ltree::{Lquery, Ltree, LtxtQuery};
use types::{ArrayValue, Datum};

use super::intarray::elements;
use crate::native::{Call, Module, Table, comparisons, scalar};

pub(super) const MODULE: Module = Module { functions: &[FUNCTIONS, comparisons!("ltree_")], ..Module::EMPTY };

const FUNCTIONS: Table = &[
    scalar!("text2ltree", |text: &str| Ltree::parse(text)),
    scalar!("ltree2text", |path: &Ltree| path.to_string()),
    scalar!("nlevel", |path: &Ltree| path.labels().len() as i32),
    scalar!("subltree", |path: &Ltree, start: i32, end: i32| between(&path.labels(), start, end)),
    ("subpath", subpath),
    ("ltree_index", index),
    ("lca", |_, args| common_ancestor(args)?.into_datum()),
    scalar!("_lca", |paths: &Datum| common_ancestor(&members(paths)?)),
    scalar!("ltree_addltree", |a: &Ltree, b: &Ltree| joined(a, b)),
    scalar!("ltree_addtext", |a: &Ltree, b: &str| joined(a, &Ltree::parse(b)?)),
    scalar!("ltree_textadd", |a: &str, b: &Ltree| joined(&Ltree::parse(a)?, b)),
    scalar!("ltree_isparent", |a: &Ltree, b: &Ltree| a.is_ancestor_of(b)),
    scalar!("ltree_risparent", |a: &Ltree, b: &Ltree| b.is_ancestor_of(a)),
    ("_ltree_isparent", |_, args| any(args[0], args[1], is_ancestor)),
    ("_ltree_r_isparent", |_, args| any(args[1], args[0], is_ancestor)),
    ("_ltree_extract_isparent", |_, args| first(args[0], args[1], is_ancestor)),
    ("_ltree_risparent", |_, args| any(args[0], args[1], is_descendant)),
    ("_ltree_r_risparent", |_, args| any(args[1], args[0], is_descendant)),
    ("_ltree_extract_risparent", |_, args| first(args[0], args[1], is_descendant)),
    ("ltq_regex", paths_match),
    ("_ltq_regex", paths_match),
    ("lt_q_regex", paths_match),
    ("_lt_q_regex", paths_match),
    ("ltxtq_exec", paths_match),
    ("_ltxtq_exec", paths_match),
    ("ltq_rregex", patterns_match),
    ("_ltq_rregex", patterns_match),
    ("lt_q_rregex", patterns_match),
    ("_lt_q_rregex", patterns_match),
    ("ltxtq_rexec", patterns_match),
    ("_ltxtq_rexec", patterns_match),
    ("_ltq_extract_regex", |_, args| first(args[0], args[1], fits)),
    ("_ltxtq_extract_exec", |_, args| first(args[0], args[1], fits)),
];

type Test = fn(&Ltree, &Datum) -> SqlResult<bool>;

/// The elements of an array, or any other value alone.
pub(crate) fn members(value: &Datum) -> SqlResult<Vec<&Datum>> {
    match value {
        Datum::Array(array) if array.dimensions.len() > 1 => {
            Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must be one-dimensional"))
        }
        Datum::Array(_) => elements(<&ArrayValue>::from_datum(value)?),
        _ => Ok(vec![value]),
    }
}

/// The first of the paths that passes the test with one of the operands, or NULL.
fn first(paths: &Datum, operands: &Datum, test: Test) -> SqlResult<Datum> {
    for operand in members(operands)? {
        for path in members(paths)? {
            if test(FromDatum::from_datum(path)?, operand)? {
                return Ok(path.clone());
            }
        }
    }
    Ok(Datum::Null)
}

fn any(paths: &Datum, operands: &Datum, test: Test) -> SqlResult<Datum> {
    Ok(Datum::Bool(!first(paths, operands, test)?.is_null()))
}

fn paths_match(_: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    any(args[0], args[1], fits)
}

fn patterns_match(_: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    any(args[1], args[0], fits)
}

fn is_ancestor(path: &Ltree, other: &Datum) -> SqlResult<bool> {
    Ok(path.is_ancestor_of(FromDatum::from_datum(other)?))
}

fn is_descendant(path: &Ltree, other: &Datum) -> SqlResult<bool> {
    Ok(<&Ltree>::from_datum(other)?.is_ancestor_of(path))
}

fn fits(path: &Ltree, pattern: &Datum) -> SqlResult<bool> {
    let Some(query) = pattern.downcast::<LtxtQuery>() else { return Ok(<&Lquery>::from_datum(pattern)?.matches(path)) };
    let labels = path.labels();
    Ok(query.holds(|word| labels.iter().any(|label| word.matches(label))))
}

fn joined(a: &Ltree, b: &Ltree) -> SqlResult<Ltree> {
    Ltree::of_labels(&[a.labels(), b.labels()].concat())
}

fn between(labels: &[&str], start: i32, end: i32) -> SqlResult<Ltree> {
    if !(0..labels.len() as i32).contains(&start) || start > end {
        return Err(SqlError::invalid_parameter("invalid positions"));
    }
    Ltree::of_labels(&labels[start as usize..labels.len().min(end as usize)])
}

/// A negative offset or length counts from the end. The offset may wrap around once more.
fn subpath(_: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let labels = <&Ltree>::from_datum(args[0])?.labels();
    let from_end = |offset: i32| if offset < 0 { offset + labels.len() as i32 } else { offset };
    let start = from_end(from_end(i32::from_datum(args[1])?));
    let end = match args.get(2).copied().map(i32::from_datum).transpose()? {
        None => i32::MAX,
        Some(length @ 0..) => start.wrapping_add(length),
        Some(length) => from_end(length),
    };
    between(&labels, start, end)?.into_datum()
}

fn index(_: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let (labels, wanted) = (<&Ltree>::from_datum(args[0])?.labels(), <&Ltree>::from_datum(args[1])?.labels());
    let (offset, count) = (args.get(2).copied().map_or(Ok(0), i32::from_datum)?, labels.len() as i32);
    let start = if offset < 0 { (count + offset).max(0) } else { offset };
    let found = (start..count).find(|at| {
        interrupt::advance(wanted.len());
        !wanted.is_empty() && labels[*at as usize..].starts_with(&wanted)
    });
    Ok(Datum::Int4(found.unwrap_or(-1)))
}

/// The longest path that is a proper ancestor of all. The root has none.
fn common_ancestor(paths: &[&Datum]) -> SqlResult<Option<Ltree>> {
    let mut common: Option<Vec<&str>> = None;
    for path in paths {
        let mut labels = <&Ltree>::from_datum(path)?.labels();
        if labels.pop().is_none() {
            return Ok(None);
        }
        if let Some(known) = &common {
            labels.truncate(known.iter().zip(&labels).take_while(|(a, b)| a == b).count());
        }
        common = Some(labels);
    }
    common.map(|labels| Ltree::of_labels(&labels)).transpose()
}
