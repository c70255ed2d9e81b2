//! EXPLAIN (FORMAT JSON), as PostgreSQL lays it out.

use types::Jsonb;

use super::{ExplainStyle, Node, Shown, width_of};

/// Keys in their order.
pub type Object = Vec<(&'static str, Value)>;

pub enum Value {
    Text(String),
    Flag(bool),
    Count(u64),
    /// A number and its count of fractional digits.
    Real(f64, usize),
    Texts(Vec<String>),
    Objects(Vec<Object>),
    Object(Object),
}

/// A node's `Parent Relationship`.
#[derive(Clone, Copy)]
pub(super) enum Relationship {
    Outer,
    Inner,
    Member,
    InitPlan,
    SubPlan,
}

/// Details that are a list in JSON, also with one entry.
const LISTS: [&str; 8] =
    ["Output", "Group Key", "Grouping Sets", "Aggregates", "Sort Key", "Presorted Key", "On", "For Each"];

/// Properties that directly follow `Node Type`.
const FIRST: [&str; 3] = ["Strategy", "Partial Mode", "Operation"];

pub(super) fn node(shown: &Shown<'_>, style: &ExplainStyle<'_>, relationship: Option<Relationship>) -> Object {
    let text = |text: &str| Value::Text(text.to_owned());
    let plan = shown.plan;
    let properties = shown.title.properties.iter().map(|(name, value)| (*name, text(value)));
    let (of_node, of_relation): (Object, Object) = properties.partition(|(name, _)| FIRST.contains(name));
    let mut object = vec![("Node Type", text(shown.title.node))];
    object.extend(of_node);
    if let Some(relationship) = relationship {
        let word = match relationship {
            Relationship::Outer => "Outer",
            Relationship::Inner => "Inner",
            Relationship::Member => "Member",
            Relationship::InitPlan => "InitPlan",
            Relationship::SubPlan => "SubPlan",
        };
        object.push(("Parent Relationship", text(word)));
    }
    object.extend(shown.subplan.iter().map(|subplan| ("Subplan Name", text(subplan))));
    object.extend([("Parallel Aware", Value::Flag(false)), ("Async Capable", Value::Flag(false))]);
    object.extend(of_relation);
    if style.costs {
        object.push(("Startup Cost", Value::Real(plan.startup_cost, 2)));
        object.push(("Total Cost", Value::Real(plan.cost, 2)));
        object.push(("Plan Rows", Value::Count(plan.rows.round() as u64)));
        object.push(("Plan Width", Value::Count(width_of(plan) as u64)));
    }
    if let Some(actual) = style.actual {
        let actual = actual(plan).unwrap_or_default();
        if style.timing {
            // The startup time is not measured.
            object.push(("Actual Total Time", Value::Real(actual.ms_per_loop(), 3)));
        }
        object.push(("Actual Rows", Value::Real(actual.rows_per_loop(), 0)));
        object.push(("Actual Loops", Value::Count(actual.loops)));
        if actual.requests + actual.entries > 0 {
            object.extend([
                ("Read Requests", Value::Count(actual.requests)),
                ("Read Entries", Value::Count(actual.entries)),
            ]);
        }
        object.extend(actual.sizes(style).map(|(name, size)| (name, Value::Count(size))));
        object.extend((actual.is_reduced && style.timing).then_some(("Reduced at Ranges", Value::Flag(true))));
        if actual.tasks > 0 && style.timing {
            object.push(("Pipeline Tasks", Value::Count(actual.tasks)));
            object.extend((actual.remote_tasks > 0).then_some(("Remote Tasks", Value::Count(actual.remote_tasks))));
            object.push(("Pipeline Time", Value::Real(actual.task_ms(), 3)));
        }
        object.extend((actual.partitions > 0).then_some(("Shuffle Partitions", Value::Count(actual.partitions))));
    }
    for (name, texts) in &shown.details {
        let is_list = LISTS.contains(name);
        object.push((*name, if is_list { Value::Texts(texts.clone()) } else { Value::Text(texts.join(", ")) }));
    }
    if !shown.inputs.is_empty() {
        let input = |(at, input): (usize, &Shown<'_>)| {
            let relationship = relationship_of(shown, input, at);
            stacker::maybe_grow(64 << 10, 1 << 20, || node(input, style, Some(relationship)))
        };
        object.push(("Plans", Value::Objects(shown.inputs.iter().enumerate().map(input).collect())));
    }
    object
}

fn relationship_of(above: &Shown<'_>, input: &Shown<'_>, at: usize) -> Relationship {
    match &above.plan.node {
        _ if input.subplan.is_some() => Relationship::InitPlan,
        Node::SetOperation { .. } | Node::Append(_) => Relationship::Member,
        node if at > 0 && (node.is_write() || matches!(node, Node::Apply(_))) => Relationship::SubPlan,
        _ if at > 0 && !matches!(above.plan.node, Node::With { .. }) => Relationship::Inner,
        _ => Relationship::Outer,
    }
}

/// The whole result: an array of one object.
pub fn document(object: Object) -> String {
    let mut out = "[\n  ".to_owned();
    put_object(&mut out, &object, 1);
    out.push_str("\n]");
    out
}

fn put_object(out: &mut String, object: &Object, depth: usize) {
    out.push('{');
    for (at, (name, value)) in object.iter().enumerate() {
        out.push_str(if at > 0 { ",\n" } else { "\n" });
        out.push_str(&"  ".repeat(depth + 1));
        out.push_str(&format!("\"{name}\": "));
        put(out, value, depth + 1);
    }
    out.push('\n');
    out.push_str(&"  ".repeat(depth));
    out.push('}');
}

fn put(out: &mut String, value: &Value, depth: usize) {
    let quoted = |text: &String| Jsonb::String(text.as_str().into()).to_string();
    match value {
        Value::Text(text) => out.push_str(&quoted(text)),
        Value::Flag(flag) => out.push_str(&flag.to_string()),
        Value::Count(count) => out.push_str(&count.to_string()),
        Value::Real(number, digits) => out.push_str(&format!("{number:.digits$}")),
        Value::Texts(texts) => {
            out.push_str(&format!("[{}]", texts.iter().map(quoted).collect::<Vec<_>>().join(", ")));
        }
        Value::Object(object) => put_object(out, object, depth),
        Value::Objects(objects) => {
            out.push('[');
            for (at, object) in objects.iter().enumerate() {
                out.push_str(if at > 0 { ",\n" } else { "\n" });
                out.push_str(&"  ".repeat(depth + 1));
                stacker::maybe_grow(64 << 10, 1 << 20, || put_object(out, object, depth + 1));
            }
            out.push('\n');
            out.push_str(&"  ".repeat(depth));
            out.push(']');
        }
    }
}
