//! `pg_trigger` and `pg_event_trigger`. Foreign keys are not implemented by triggers, so there are no internal ones.

use catalog::{EventTriggerDescriptor, Table, TriggerDescriptor, TriggerEvent, TriggerTiming};
use types::{Datum, Oid, Row};

use crate::VirtualContext;
use crate::constraint::attnums;
use crate::node_tree::NodeTree;
use crate::row::{Int2Vector, row};
use crate::selection::Selection;

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    if let Some(oids) = selection.oids("oid") {
        let found = oids.iter().filter_map(|oid| cx.catalog.trigger(*oid));
        return found.map(|(table, trigger)| one(selection, table, trigger)).collect();
    }
    let tables = cx.relations_by_oid(selection, "tgrelid").into_iter();
    tables.flat_map(|table| table.triggers.iter().map(move |trigger| one(selection, table, trigger))).collect()
}

fn one(selection: &Selection<'_>, table: &Table, trigger: &TriggerDescriptor) -> Row {
    let arguments: Vec<u8> = trigger.arguments.iter().flat_map(|argument| argument.bytes().chain([0])).collect();
    row! { selection;
        oid: trigger.oid,
        tgrelid: table.oid,
        tgparentid: trigger.parent.unwrap_or_default(),
        tgname: &trigger.name,
        tgfoid: trigger.function,
        tgtype: type_bits(trigger),
        tgenabled: trigger.firing.letter(),
        tgisinternal: false,
        tgconstrrelid: trigger.referenced_table.unwrap_or_default(),
        tgconstrindid: Oid(0),
        tgconstraint: trigger.constraint.unwrap_or_default(),
        tgdeferrable: trigger.deferrable,
        tginitdeferred: trigger.initially_deferred,
        tgnargs: trigger.arguments.len() as i16,
        tgattr: Int2Vector(attnums(table, trigger.columns.iter().copied())),
        tgargs: Datum::Bytea(arguments.into()),
        tgqual: trigger.condition.as_ref().map(|_| NodeTree::TriggerCondition(trigger.oid)),
        tgoldtable: trigger.old_table.as_ref(),
        tgnewtable: trigger.new_table.as_ref(),
    }
}

/// PostgreSQL's `TRIGGER_TYPE_*` flags.
fn type_bits(trigger: &TriggerDescriptor) -> i16 {
    let timing = match trigger.timing {
        TriggerTiming::After => 0,
        TriggerTiming::Before => 1 << 1,
        TriggerTiming::InsteadOf => 1 << 6,
    };
    let event = |event: &TriggerEvent| match event {
        TriggerEvent::Insert => 1 << 2,
        TriggerEvent::Delete => 1 << 3,
        TriggerEvent::Update => 1 << 4,
        TriggerEvent::Truncate => 1 << 5,
    };
    trigger.events.iter().map(event).fold(i16::from(trigger.for_each_row) | timing, |bits, bit: i16| bits | bit)
}

pub(super) fn event_triggers(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |trigger: &EventTriggerDescriptor| {
        row! { selection;
            oid: trigger.oid,
            evtname: &trigger.name,
            evtevent: trigger.event.name(),
            evtowner: trigger.owner,
            evtfoid: trigger.function,
            evtenabled: trigger.firing.letter(),
            evttags: (!trigger.tags.is_empty()).then(|| trigger.tags.clone()),
        }
    };
    cx.catalog.event_triggers(cx.database()).into_iter().map(|trigger| make(trigger)).collect()
}
