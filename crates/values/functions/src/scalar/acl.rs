//! Functions over aclitem, whose values are text of the form `grantee=privileges/grantor`.

use sqlstate::{SqlError, SqlResult};
use types::convert::{FromDatum, OidArg};
use types::{ArrayValue, Datum, Row, SqlType, invalid_syntax};

use crate::native::{Call, Rows, SetTable, Table, rows, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("makeaclitem", |call; grantee: OidArg, grantor: OidArg, privilege: &str, is_grantable: bool| {
        let role = |oid: u32| if oid == 0 { Ok(String::new()) } else { Datum::Oid(oid).text_form(SqlType::REGROLE, call.ctx) };
        format!("{}={}{}/{}", role(grantee.0)?, letter_of(privilege)?, if is_grantable { "*" } else { "" }, role(grantor.0)?)
    }),
    scalar!("aclcontains", |call; list: &ArrayValue, item: &str| contains(call, list, item)),
]];

pub(crate) const SET_FUNCTIONS: SetTable = &[("aclexplode", explode)];

/// In the order in which PostgreSQL lists them.
const PRIVILEGES: [(char, &str); 15] = [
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
    ('m', "MAINTAIN"),
];

fn letter_of(privilege: &str) -> SqlResult<char> {
    let name = if privilege.eq_ignore_ascii_case("temp") { "TEMPORARY" } else { privilege };
    PRIVILEGES
        .iter()
        .find(|(_, known)| known.eq_ignore_ascii_case(name))
        .map(|(letter, _)| *letter)
        .ok_or_else(|| SqlError::invalid_parameter(format!("unrecognized privilege type: \"{privilege}\"")))
}

/// Whether one item of the list has the roles of `item`, its privileges and its grant options.
fn contains(call: &Call<'_>, list: &ArrayValue, item: &str) -> SqlResult<bool> {
    let wanted = grants(call, item)?;
    let covers = |have: &Row, want: &Row| {
        let order = |column: usize| types::compare(&have[column], &want[column], SqlType::UNKNOWN);
        (0..3).all(|column| order(column).is_eq()) && order(3).is_ge()
    };
    let held = items(list)?.map(|item| grants(call, item)).collect::<SqlResult<Vec<_>>>()?;
    Ok(held.iter().any(|held| wanted.iter().all(|want| held.iter().any(|have| covers(have, want)))))
}

fn explode(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Rows> {
    let items = items(<&ArrayValue>::from_datum(args[0])?)?;
    Ok(rows(items.map(|item| grants(call, item)).collect::<SqlResult<Vec<_>>>()?.concat()))
}

fn items(list: &ArrayValue) -> SqlResult<impl Iterator<Item = &str>> {
    if list.dimensions.len() > 1 {
        return Err(SqlError::invalid_parameter("ACL arrays must be one-dimensional"));
    }
    if list.elements.iter().any(Datum::is_null) {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "ACL arrays must not contain null values"));
    }
    Ok(list.texts())
}

/// A row of grantor, grantee, privilege and grant option for each privilege of an item. An empty grantee is PUBLIC.
fn grants(call: &Call<'_>, item: &str) -> SqlResult<Vec<Row>> {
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
