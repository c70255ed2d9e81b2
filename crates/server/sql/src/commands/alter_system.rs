//! ALTER SYSTEM, which changes a setting on every node of the cluster.

use catalog::{Principal, Privileges, Securable};
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::SetVariable;

use crate::statement::{Execution, StatementContext, transaction};

pub async fn run(cx: &StatementContext, variable: &SetVariable) -> SqlResult<Execution> {
    if variable.is_from_current {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "syntax error at or near \"FROM\""));
    }
    transaction::forbid_block(cx, "ALTER SYSTEM")?;
    let name = Some(variable.name.as_str()).filter(|name| *name != "all" || variable.value.is_some());
    let catalog = cx.latest_catalog().await?;
    check_privilege(&cx.principal(&catalog), name)?;
    let definition = name.map(settings::cluster_setting).transpose()?;
    let assignment = definition.zip(variable.value.as_deref());
    let text = assignment.map(|(definition, values)| settings::cluster_text(definition, values)).transpose()?;
    let survived_region = cx.server().settings.survives_region();
    store(cx, definition.map(|definition| definition.name), text.as_deref()).await?;
    if name == Some("cairn.primary_region") && !survived_region && cx.server().settings.survives_region() {
        let message = "cairn.survive is now \"region\", so each commit also waits for the nearest region";
        let hint =
            "With cairn.survive = 'zone' commits are faster, and the last ones are lost with the primary region.";
        let error = SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, message).with_hint(hint);
        cx.notice(Notice { severity: "NOTICE", error });
    }
    if let Some((definition, _)) = assignment.filter(|(definition, _)| definition.meaning.is_none()) {
        let message = format!("parameter \"{}\" has no effect in Cairn", definition.name);
        cx.notice(Notice::warning(sqlstate::WARNING, message));
    }
    Ok(Execution::done("ALTER SYSTEM"))
}

/// Stores a setting, and applies it on all nodes. Nothing fails after the commit, because each node also polls the settings.
pub(super) async fn store(cx: &StatementContext, name: Option<&str>, text: Option<&str>) -> SqlResult<()> {
    let txn = cx.guard(gateway::write_setting(&cx.server().node, name, text)).await?;
    cx.settle(Box::pin(async move { txn.commit().await.map_err(SqlError::from) })).await?;
    if let Err(error) = cx.with_grace(Box::pin(cx.server().settings.reload_everywhere())).await {
        let message = format!("the change is stored, but may not be in effect on all nodes yet: {}", error.0.message);
        cx.notice(Notice::warning(sqlstate::WARNING, message));
    }
    Ok(())
}

/// `None` is RESET ALL.
fn check_privilege(principal: &Principal<'_>, name: Option<&str>) -> SqlResult<()> {
    let message = match name {
        _ if principal.is_superuser() => return Ok(()),
        Some(name) if principal.has(&Securable::Parameter(name.to_owned()), Privileges::ALTER_SYSTEM) => return Ok(()),
        Some(name) => format!("permission denied to set parameter \"{name}\""),
        None => "permission denied to perform ALTER SYSTEM RESET ALL".to_owned(),
    };
    Err(SqlError::permission_denied(message))
}
