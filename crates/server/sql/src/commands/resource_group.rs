//! `CALL cairn.set_resource_group` and `CALL cairn.drop_resource_group`.

use catalog::Catalog;
use gateway::resource_groups::{GroupLimits, MEMBERSHIP, STORED_PREFIX, no_such_group};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Call;
use types::{Datum, SqlType};

use super::{alter_system, named_arguments, prepare};
use crate::statement::{Command, Execution, StatementContext, snapshot, transaction};

pub const SET: &str = "set_resource_group";
pub const DROP: &str = "drop_resource_group";

/// Those of [`SET`]. [`DROP`] has only the first.
const PARAMETERS: [&str; 4] = ["name", "priority", "concurrency", "memory"];

pub async fn call(cx: &StatementContext, procedure: &str, call: &Call, command: Command<'_>) -> SqlResult<Execution> {
    let parameters =
        named_arguments::parameters_of(procedure, if procedure == SET { &PARAMETERS } else { &PARAMETERS[..1] }, call)?;
    transaction::forbid_block(cx, &format!("CALL cairn.{procedure}"))?;
    let (server, snapshot) = (cx.server(), snapshot::begin_statement(cx).await?);
    if !cx.principal(&snapshot.catalog).is_superuser() {
        return Err(SqlError::permission_denied(format!("permission denied for procedure {procedure}")));
    }
    let types: Vec<SqlType> =
        parameters.iter().map(|name| if *name == "concurrency" { SqlType::INT8 } else { SqlType::TEXT }).collect();
    let values = prepare::evaluate(cx, &snapshot, &call.args, &types, command).await?;
    let (name, limits) = definition(&parameters, &values)?;
    if procedure == DROP {
        cx.guard(server.settings.load()).await?;
        server.resource_groups.get(&name).ok_or_else(|| no_such_group(&name))?;
        let of_cluster = server.settings.loaded().await?.text(MEMBERSHIP);
        check_is_unused(&snapshot.catalog, of_cluster.as_deref(), &name)?;
    }
    let (stored_name, text) = (format!("{STORED_PREFIX}{name}"), (procedure == SET).then(|| limits.to_stored()));
    alter_system::store(cx, Some(stored_name.as_str()), text.as_deref()).await?;
    Ok(Execution::done("CALL"))
}

fn definition(parameters: &[&str], values: &[Datum]) -> SqlResult<(String, GroupLimits)> {
    let (mut name, mut limits) = (String::new(), GroupLimits::default());
    for (parameter, value) in parameters.iter().copied().zip(values) {
        match value {
            Datum::Text(text) if parameter == "name" => name.push_str(text),
            Datum::Text(text) => limits.set(parameter, text)?,
            Datum::Int8(count) => limits.set(parameter, &count.to_string())?,
            Datum::Null => {}
            _ => return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("{parameter} has the wrong type"))),
        }
    }
    // The name is also the label of metrics.
    if !(1..=63).contains(&name.len()) || !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) {
        return Err(SqlError::new(sqlstate::INVALID_NAME, format!("invalid name of a resource group: \"{name}\""))
            .with_hint("Use up to 63 lower case letters, digits and underscores."));
    }
    Ok((name, limits))
}

/// `of_cluster` is the group that ALTER SYSTEM has chosen.
fn check_is_unused(catalog: &Catalog, of_cluster: Option<&str>, group: &str) -> SqlResult<()> {
    let assigns =
        |settings: &[(String, String)]| settings.iter().any(|(name, text)| name == MEMBERSHIP && text == group);
    let mut members = Vec::from_iter((of_cluster == Some(group)).then(|| "the cluster".to_owned()));
    for role in catalog.roles() {
        members.extend(assigns(&role.settings).then(|| format!("role {}", role.name)));
    }
    for database in catalog.databases() {
        members.extend(assigns(&database.settings).then(|| format!("database {}", database.name)));
        for role in catalog.roles() {
            let is_member = assigns(database.settings_of(role.oid));
            members.extend(is_member.then(|| format!("role {} in database {}", role.name, database.name)));
        }
    }
    if members.is_empty() {
        return Ok(());
    }
    let message = format!("cannot drop resource group \"{group}\" because it has members");
    Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(format!("It is the group of {}.", members.join(", ")))
        .with_hint(format!("Reset their {MEMBERSHIP} first.")))
}
