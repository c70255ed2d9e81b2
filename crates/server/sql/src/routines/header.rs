//! The variables that a PL/pgSQL function has before its first block.

use catalog::{EVENT_TRIGGER_TYPE, RoutineDescriptor};
use syntax::plpgsql::{Header, ResultKind};
use types::{Oid, SqlType};

use super::signature::{is_polymorphic, is_procedure};

pub(super) const TRIGGER: Oid = Oid(2279);

/// In the order in which a trigger call supplies their values.
const TRIGGER_VARIABLES: [&str; 12] = [
    "new",
    "old",
    "tg_name",
    "tg_when",
    "tg_level",
    "tg_op",
    "tg_relid",
    "tg_relname",
    "tg_table_name",
    "tg_table_schema",
    "tg_nargs",
    "tg_argv",
];

/// The header of a routine: its parameters and then `$0` if it has one, or the variables of a trigger.
pub(super) fn of_routine(routine: &RoutineDescriptor) -> Header {
    let names = |(index, parameter): (usize, &catalog::Parameter)| {
        [format!("${}", index + 1)].into_iter().chain(parameter.name.clone()).collect()
    };
    let mut variables: Vec<Vec<String>> = routine.parameters.iter().enumerate().map(names).collect();
    if has_result_variable(routine) {
        variables.push(vec!["$0".to_owned()]);
    }
    if routine.result == TRIGGER {
        variables.extend(TRIGGER_VARIABLES.map(|name| vec![name.to_owned()]));
    }
    if routine.result == EVENT_TRIGGER_TYPE {
        variables.extend(["tg_event", "tg_tag"].map(|name| vec![name.to_owned()]));
    }
    let result = match routine.outputs().next() {
        _ if is_procedure(routine) => ResultKind::Procedure,
        Some(_) => ResultKind::OutParameters,
        None if [SqlType::VOID.oid, EVENT_TRIGGER_TYPE].contains(&routine.result) => ResultKind::Void,
        None => ResultKind::Value,
    };
    Header { name: routine.name.clone(), variables, result, returns_set: routine.returns_set }
}

pub(super) fn of_do_block() -> Header {
    Header { name: "inline_code_block".to_owned(), variables: Vec::new(), result: ResultKind::Void, returns_set: false }
}

pub(super) fn has_result_variable(routine: &RoutineDescriptor) -> bool {
    is_polymorphic(routine.result) && routine.outputs().next().is_none()
}
