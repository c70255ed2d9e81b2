//! Functions over aclitem, whose values are text of the form `grantee=privileges/grantor`.

use crate::error::invalid_syntax;
use crate::native::{Call, FromDatum, Rows, SetTable, rows};
use crate::{ArrayValue, Datum, EvalResult, Row, SqlType};

pub(crate) const SET_FUNCTIONS: SetTable = &[("aclexplode", explode)];

/// In the order in which PostgreSQL lists them.
const PRIVILEGES: [(char, &str); 14] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
    ('s', "SET"),
    ('A', "ALTER SYSTEM"),
];

fn explode(call: &Call<'_>, args: &[&Datum]) -> EvalResult<Rows> {
    let items = <&ArrayValue>::from_datum(args[0])?.texts();
    Ok(rows(items.map(|item| grants(call, item)).collect::<EvalResult<Vec<_>>>()?.concat()))
}

/// A row of grantor, grantee, privilege and grant option for each privilege of an item. An empty grantee is PUBLIC.
fn grants(call: &Call<'_>, item: &str) -> EvalResult<Vec<Row>> {
    let is_letters =
        |letters: &str| letters.chars().all(|c| c == '*' || PRIVILEGES.iter().any(|(letter, _)| *letter == c));
    // A quoted role name can contain both separators.
    let mut splits = item.match_indices('=').filter_map(|(at, _)| Some((&item[..at], item[at + 1..].split_once('/')?)));
    let (grantee, (letters, grantor)) = splits
        .find(|(grantee, (letters, _))| grantee.matches('"').count().is_multiple_of(2) && is_letters(letters))
        .ok_or_else(|| invalid_syntax("aclitem", item))?;
    let role = |name: &str| Datum::parse(if name.is_empty() { "-" } else { name }, SqlType::REGROLE, call.ctx);
    let (grantor, grantee) = (role(grantor)?, role(grantee)?);
    let grant = |(letter, name): &(char, &str)| {
        let is_grantable = letters.split_once(*letter)?.1.starts_with('*');
        Some(vec![grantor.clone(), grantee.clone(), Datum::text(*name), Datum::Bool(is_grantable)])
    };
    Ok(PRIVILEGES.iter().filter_map(grant).collect())
}
