//! Operator commands: `CALL cairn.…` and `ALTER RANGE`.
//!
//! They are not transactional. Each procedure reports in a notice what it has done or started; `cairn.nodes`,
//! `cairn.ranges` and `cairn.placement_log` show the progress.

use keyspace::NodeId;
use monitor::KeyNames;
use peers::Operation;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::Call;
use types::{Datum, SqlType};

use super::{branch, prepare, resource_group, tenants};
use crate::statement::{Command, Execution, StatementContext, snapshot, transaction};

/// Name, number of arguments, and operation.
type Procedure = (&'static str, usize, fn(&[u64]) -> Operation);

const PROCEDURES: [Procedure; 11] = [
    ("split_range", 1, |args| Operation::SplitRange { range: args[0] }),
    ("merge_range", 1, |args| Operation::MergeRange { range: args[0] }),
    ("check_range", 1, |args| Operation::CheckRange { range: args[0] }),
    ("collect_garbage", 0, |_| Operation::CollectGarbage { caller: Default::default() }),
    ("move_leader", 2, |args| Operation::MoveLeader { range: args[0], node: args[1] }),
    ("move_replica", 3, |args| Operation::MoveReplica { range: args[0], from: args[1], to: args[2] }),
    ("drain_node", 1, |args| Operation::DrainNode { node: args[0], force: false }),
    ("force_drain_node", 1, |args| Operation::DrainNode { node: args[0], force: true }),
    ("undrain_node", 1, |args| Operation::UndrainNode { node: args[0] }),
    ("decommission_node", 1, |args| Operation::DecommissionNode { node: args[0] }),
    ("recommission_node", 1, |args| Operation::RecommissionNode { node: args[0] }),
];

pub fn is_procedure(call: &Call) -> bool {
    matches!(&call.name[..], [schema, _] if schema.as_str() == "cairn")
}

pub async fn call(cx: &StatementContext, call: &Call, command: Command<'_>) -> SqlResult<Execution> {
    let (name, count) = (call.name.last().map_or("", |name| name.as_str()), call.args.len());
    if (name, count) == ("detach_branch", 1) && call.arg_names.is_empty() {
        return Box::pin(branch::detach(cx, call, command)).await;
    }
    if matches!(name, resource_group::SET | resource_group::DROP) {
        return Box::pin(resource_group::call(cx, name, call, command)).await;
    }
    if matches!(name, tenants::SET | tenants::RESET) {
        return Box::pin(tenants::call(cx, name, call, command)).await;
    }
    let found = PROCEDURES.iter().find(|known| (known.0, known.1) == (name, count) && call.arg_names.is_empty());
    let Some((_, _, operation)) = found else {
        let message = format!("procedure cairn.{name} with {count} arguments does not exist");
        return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, message)
                .with_hint("There are split_range(range), merge_range(range), check_range(range), collect_garbage(), detach_branch(name), set_tenant_table(name, tenant_column, buckets), reset_tenant_table(), set_resource_group(name, priority, concurrency, memory), drop_resource_group(name), move_leader(range, node), move_replica(range, from, to), drain_node(node), force_drain_node(node), undrain_node(node), decommission_node(node) and recommission_node(node)."));
    };
    transaction::forbid_block(cx, &format!("CALL cairn.{name}"))?;
    let snapshot = snapshot::begin_statement(cx).await?;
    if !cx.principal(&snapshot.catalog).is_superuser() {
        return Err(SqlError::permission_denied(format!("permission denied for procedure {name}")));
    }
    let values = prepare::evaluate(cx, &snapshot, &call.args, &vec![SqlType::INT8; count], command).await?;
    let ids = values.iter().map(id).collect::<SqlResult<Vec<u64>>>()?;
    let cluster = cx.server().views().cluster.as_ref();
    let cluster = cluster.ok_or_else(|| SqlError::not_supported("the operation of a cluster"))?;
    let mut operation = operation(&ids);
    if let Operation::CollectGarbage { caller } = &mut operation {
        *caller = snapshot.open.txn.id();
    }
    let done = cx.guard(cluster.operate(operation)).await?;
    let named = KeyNames::new(&snapshot.catalog).split_sentence(&done).map(|(before, key)| format!("{before}{key}"));
    let done = named.unwrap_or(done);
    cx.notice(Notice { severity: "NOTICE", error: SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, done) });
    Ok(Execution::done("CALL"))
}

fn id(value: &Datum) -> SqlResult<u64> {
    match value {
        Datum::Int8(id) if *id > 0 => Ok(id.cast_unsigned()),
        _ => Err(SqlError::invalid_parameter("nodes and ranges have numbers from 1 on")),
    }
}

/// Returns once the leader has the request. `cairn.ranges` shows when it has moved, and placement may move it again.
pub(crate) async fn move_leader(cx: &StatementContext, range: i64, node: i64) -> SqlResult<()> {
    cx.require_superuser("ALTER RANGE").await?;
    let Some(cluster) = cx.server().views().cluster.clone() else {
        return Err(SqlError::not_supported("ALTER RANGE without a cluster"));
    };
    let is = |number: u64, given: i64| u64::try_from(given) == Ok(number);
    let ranges = cx.guard(cluster.ranges()).await?;
    let Some(row) = ranges.iter().find(|row| is(row.range, range)) else {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("range {range} does not exist"))
            .with_hint("SELECT range_id FROM cairn.ranges tells which there are."));
    };
    let Some(to) = row.voters.iter().copied().find(|voter| is(*voter, node)) else {
        return Err(SqlError::invalid_parameter(format!("range {range} has no voter on node {node}"))
            .with_hint("The column voters of cairn.ranges tells where they are."));
    };
    cx.guard(cx.server().config.txn.move_leader(row.spans.start(), NodeId(to))).await
}
