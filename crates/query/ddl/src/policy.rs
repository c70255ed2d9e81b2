//! CREATE POLICY and ALTER POLICY.

use std::sync::Arc;

use catalog::{ObjectId, PUBLIC_ROLE, PolicyCommand, PolicyDescriptor, StoredQuery, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ObjectKind, ObjectName, PolicyClauses, RoleName};
use types::Oid;

use crate::Editor;
use crate::editor::kinds;
use crate::editor::roles::grantee_oid;

pub async fn create(
    editor: &mut Editor<'_>,
    clauses: &PolicyClauses,
    permissive: bool,
    command: PolicyCommand,
) -> SqlResult<()> {
    check_clauses(clauses, command, "WITH CHECK cannot be applied to SELECT or DELETE")?;
    let table = owned_table(editor, &clauses.table)?;
    let (oid, name, roles) = (editor.cx.new_oid().await?, clauses.name.text.clone(), vec![PUBLIC_ROLE]);
    let mut policy = PolicyDescriptor { oid, name, command, permissive, roles, using: None, with_check: None };
    apply(editor, &table, &mut policy, clauses)?;
    save(editor, &table, policy)
}

pub fn alter(editor: &mut Editor<'_>, clauses: &PolicyClauses) -> SqlResult<()> {
    let table = owned_table(editor, &clauses.table)?;
    let mut policy = named(&table, clauses.name.as_str())?.clone();
    check_clauses(clauses, policy.command, "only USING expression allowed for SELECT, DELETE")?;
    apply(editor, &table, &mut policy, clauses)?;
    save(editor, &table, policy)
}

pub fn rename(editor: &mut Editor<'_>, table: &ObjectName, name: &str, to: &str) -> SqlResult<()> {
    let table = owned_table(editor, table)?;
    if table.policy_named(to).is_some() {
        return Err(duplicate(&table, to));
    }
    save(editor, &table, PolicyDescriptor { name: to.to_owned(), ..named(&table, name)?.clone() })
}

/// The policy that a DROP or COMMENT names.
pub fn resolve(editor: &Editor<'_>, table: &ObjectName, name: &str) -> SqlResult<ObjectId> {
    let table = editor.lookup().user_relation(table)?;
    Ok(ObjectId::Policy { table: table.oid, policy: named(&table, name)?.oid })
}

fn named<'t>(table: &'t TableDescriptor, name: &str) -> SqlResult<&'t PolicyDescriptor> {
    table.policy_named(name).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("policy \"{name}\" for table \"{}\" does not exist", table.name),
        )
    })
}

fn duplicate(table: &TableDescriptor, name: &str) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("policy \"{name}\" for table \"{}\" already exists", table.name))
}

fn owned_table(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Table> {
    let table = editor.lookup().user_relation(name)?;
    editor.current_role().require_owner(table.owner, || format!("{} {}", table.kind_name(), table.name))?;
    if table.is_table() { Ok(table) } else { Err(kinds::is_not(&table.name, ObjectKind::Table)) }
}

fn check_clauses(clauses: &PolicyClauses, command: PolicyCommand, no_new_rows: &str) -> SqlResult<()> {
    let message = match command {
        PolicyCommand::Select | PolicyCommand::Delete if clauses.with_check.is_some() => no_new_rows,
        PolicyCommand::Insert if clauses.using.is_some() => "only WITH CHECK expression allowed for INSERT",
        _ => return Ok(()),
    };
    Err(SqlError::new(sqlstate::SYNTAX_ERROR, message))
}

fn apply(
    editor: &mut Editor<'_>,
    table: &Table,
    policy: &mut PolicyDescriptor,
    clauses: &PolicyClauses,
) -> SqlResult<()> {
    if !clauses.roles.is_empty() {
        policy.roles = roles(editor, &clauses.roles)?;
    }
    for (stored, written) in [(&mut policy.using, &clauses.using), (&mut policy.with_check, &clauses.with_check)] {
        if let Some(written) = written {
            *stored = Some(condition(editor, table, &written.text)?);
        }
    }
    Ok(())
}

fn roles(editor: &mut Editor<'_>, names: &[RoleName]) -> SqlResult<Vec<Oid>> {
    let roles = names.iter().map(|name| grantee_oid(editor, name)).collect::<SqlResult<Vec<Oid>>>()?;
    if roles.len() > 1 && roles.contains(&PUBLIC_ROLE) {
        editor.notices().warning(sqlstate::INVALID_PARAMETER_VALUE, "ignoring specified roles other than PUBLIC");
        return Ok(vec![PUBLIC_ROLE]);
    }
    Ok(roles)
}

/// Binds the text of a USING or WITH CHECK condition.
pub fn condition(editor: &Editor<'_>, table: &Table, text: &str) -> SqlResult<Arc<StoredQuery>> {
    let bound = editor.binder().bind_stored(text, |environment| planner::bind::bind_policy(table, environment));
    // The position counts from the start of the condition, not of the statement.
    bound.map(Arc::new).map_err(|mut error| {
        error.0.position = None;
        error
    })
}

/// Adds a policy, or replaces the one with its OID.
fn save(editor: &mut Editor<'_>, table: &Table, policy: PolicyDescriptor) -> SqlResult<()> {
    let mut table = TableDescriptor::clone(table);
    table.policies.retain(|known| known.oid != policy.oid);
    if table.policy_named(&policy.name).is_some() {
        return Err(duplicate(&table, &policy.name));
    }
    table.policies.push(policy);
    table.policies.sort_by(|a, b| a.name.cmp(&b.name));
    editor.save_table(table);
    Ok(())
}
