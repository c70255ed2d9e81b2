//! `routines`, `parameters` and `triggers`.

use catalog::{ArgMode, Table, TriggerDescriptor, TriggerEvent, Volatility};
use functions::FunctionKind;
use types::Row;

use super::data_type::DataType;
use super::routine_list::{self, Argument, Routine};
use super::shared::{relations, yes_or_no};
use crate::VirtualContext;
use crate::row::row;
use crate::selection::Selection;

pub(super) fn routines(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |routine: &Routine<'_>| {
        let result = (routine.kind != FunctionKind::Procedure).then(|| DataType::of(cx, routine.result.into()));
        row! { selection;
            specific_catalog: cx.database_name(),
            specific_schema: cx.schema_name(routine.schema),
            specific_name: routine.specific_name(),
            routine_catalog: cx.database_name(),
            routine_schema: cx.schema_name(routine.schema),
            routine_name: routine.name,
            routine_type: match routine.kind {
                FunctionKind::Function => Some("FUNCTION"),
                FunctionKind::Procedure => Some("PROCEDURE"),
                FunctionKind::Aggregate | FunctionKind::Window => None,
            },
            data_type: result.as_ref().map(|ty| &ty.name),
            type_udt_catalog: result.as_ref().map(|_| cx.database_name()),
            type_udt_schema: result.as_ref().map(|ty| ty.udt_schema),
            type_udt_name: result.as_ref().map(|ty| &ty.udt_name),
            dtd_identifier: result.as_ref().map(|_| "0"),
            routine_body: if routine.language == "sql" { "SQL" } else { "EXTERNAL" },
            routine_definition: routine.source,
            external_name: (routine.language == "c").then_some(routine.source),
            external_language: routine.language.to_uppercase(),
            parameter_style: "GENERAL",
            is_deterministic: yes_or_no(routine.volatility == Volatility::Immutable),
            sql_data_access: "MODIFIES",
            is_null_call: result.as_ref().map(|_| yes_or_no(routine.strict)),
            schema_level_routine: "YES",
            max_dynamic_result_sets: 0,
            security_type: if routine.security_definer { "DEFINER" } else { "INVOKER" },
            as_locator: "NO",
            is_udt_dependent: "NO",
        }
    };
    routine_list::list(cx, selection, &["specific_schema", "routine_schema"]).iter().map(make).collect()
}

pub(super) fn parameters(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |routine: &Routine<'_>, position: i32, parameter: Argument<'_>| {
        let ty = DataType::of(cx, parameter.ty.into());
        row! { selection;
            specific_catalog: cx.database_name(),
            specific_schema: cx.schema_name(routine.schema),
            specific_name: routine.specific_name(),
            ordinal_position: position,
            parameter_mode: match parameter.mode {
                ArgMode::In | ArgMode::Variadic => "IN",
                ArgMode::Out | ArgMode::Table => "OUT",
                ArgMode::InOut => "INOUT",
            },
            is_result: "NO",
            as_locator: "NO",
            parameter_name: parameter.name,
            data_type: ty.name,
            udt_catalog: cx.database_name(),
            udt_schema: ty.udt_schema,
            udt_name: ty.udt_name,
            dtd_identifier: position.to_string(),
            parameter_default: parameter.default,
        }
    };
    let mut rows = Vec::new();
    for routine in routine_list::list(cx, selection, &["specific_schema"]) {
        rows.extend((1..).zip(routine.arguments(cx)).map(|(position, parameter)| make(&routine, position, parameter)));
    }
    rows
}

/// One row for each event of a trigger. The standard has no TRUNCATE triggers.
pub(super) fn triggers(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table, trigger: &TriggerDescriptor, event: TriggerEvent| {
        let fires_before = |other: &&TriggerDescriptor| {
            (other.timing, other.for_each_row) == (trigger.timing, trigger.for_each_row)
                && other.events.contains(&event)
                && other.name < trigger.name
        };
        row! { selection;
            trigger_catalog: cx.database_name(),
            trigger_schema: cx.schema_name(table.schema),
            trigger_name: &trigger.name,
            event_manipulation: event.sql(),
            event_object_catalog: cx.database_name(),
            event_object_schema: cx.schema_name(table.schema),
            event_object_table: &table.name,
            action_order: table.triggers.iter().filter(fires_before).count() as i32 + 1,
            action_condition: trigger.condition.as_ref().map(|when| cx.deparser().trigger_condition(when, table)),
            action_statement: cx.deparser().trigger_action(trigger),
            action_orientation: if trigger.for_each_row { "ROW" } else { "STATEMENT" },
            action_timing: trigger.timing.sql(),
            action_reference_old_table: trigger.old_table.as_ref(),
            action_reference_new_table: trigger.new_table.as_ref(),
        }
    };
    let mut rows = Vec::new();
    for (table, trigger) in all_triggers(cx, selection) {
        let events = trigger.events.iter().filter(|event| **event != TriggerEvent::Truncate);
        rows.extend(events.map(|event| make(table, trigger, *event)));
    }
    rows
}

pub(super) fn triggered_columns(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, trigger) in all_triggers(cx, selection) {
        rows.extend(trigger.columns.iter().filter_map(|id| table.column(*id)).map(|column| {
            row! { selection;
                trigger_catalog: cx.database_name(),
                trigger_schema: cx.schema_name(table.schema),
                trigger_name: &trigger.name,
                event_object_catalog: cx.database_name(),
                event_object_schema: cx.schema_name(table.schema),
                event_object_table: &table.name,
                event_object_column: &column.name,
            }
        }));
    }
    rows
}

fn all_triggers<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>) -> Vec<(&'a Table, &'a TriggerDescriptor)> {
    let tables = relations(cx, selection, "event_object_schema", "event_object_table").into_iter();
    tables.flat_map(|table| table.triggers.iter().map(move |trigger| (table, trigger))).collect()
}
