//! The definitions that decide the values of expressions, although DDL can change them: functions, text search objects, and
//! the types, casts and views that functions use. A change of one makes an incremental view run its whole query again, and is
//! refused during an online rewrite.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Catalog, Descriptor, DescriptorId, DescriptorKind, ObjectId, RelationKind, StoredQuery, TextSearchKind};
use functions::Expr;
use types::{Datum, Oid, Volatility};

use super::string_bodies::StringBodies;

#[derive(PartialEq)]
pub struct UsedDefinitions(BTreeMap<DescriptorId, String>);

impl UsedDefinitions {
    /// Those of `roots` and of all that they use, at any depth. `schemas` are the search path of the functions.
    pub fn of(catalog: &Catalog, database: Oid, schemas: &[Oid], roots: Vec<ObjectId>) -> UsedDefinitions {
        let (mut pending, mut seen) = (roots, BTreeSet::new());
        let (mut used, mut bodies) = (BTreeMap::new(), StringBodies::default());
        while !pending.is_empty() {
            while let Some(id) = pending.pop().map(ObjectId::descriptor) {
                if seen.insert(id)
                    && let Some((_, descriptor)) = catalog.get(id.0, id.1)
                    && !catalog.is_temporary(&descriptor)
                    && let Some(definition) = definition_of(&descriptor)
                {
                    used.insert(id, definition);
                    pending.extend(used_by(&descriptor));
                    if let Descriptor::Routine(routine) = &descriptor {
                        bodies.add(routine);
                    }
                }
            }
            pending = bodies.objects(catalog, database, schemas, |ty| used.contains_key(&ty.descriptor()));
            pending.retain(|object| !seen.contains(&object.descriptor()));
        }
        UsedDefinitions(used)
    }

    pub fn ids(&self) -> impl Iterator<Item = DescriptorId> {
        self.0.keys().copied()
    }

    /// The OIDs and definitions of the relations among them.
    pub fn relations(&self) -> impl Iterator<Item = (Oid, &str)> {
        let relations = self.0.iter().filter(|((kind, _), _)| *kind == DescriptorKind::Relation);
        relations.map(|((_, oid), definition)| (*oid, definition.as_str()))
    }

    pub(super) fn are_those_of(&self, catalog: &Catalog) -> bool {
        let present = |id: &DescriptorId| definition_of(&catalog.get(id.0, id.1)?.1);
        self.0.iter().all(|(id, known)| present(id).as_ref() == Some(known))
    }

    pub(super) fn signature(&self) -> String {
        format!("{:?}", self.0)
    }
}

/// The objects that one node of an expression uses directly.
pub(super) fn objects_of(catalog: &Catalog, database: Oid, node: &Expr) -> Vec<ObjectId> {
    let kind =
        TextSearchKind::of_type(node.ty()).or(reads_default_config(node).then_some(TextSearchKind::Configuration));
    let mut objects = match (node, kind) {
        (Expr::Const { value: Datum::Oid(oid), .. }, Some(_)) => vec![ObjectId::TextSearch(Oid(*oid))],
        (_, Some(kind)) => {
            catalog.text_search_objects(database, kind).iter().map(|it| ObjectId::TextSearch(it.oid)).collect()
        }
        (_, None) => Vec::new(),
    };
    if let Expr::Routine { routine, .. } = node {
        objects.push(ObjectId::Routine(routine.oid));
    }
    if may_read_names(node) {
        node.walk(&mut |part| objects.extend(ObjectId::of_type(part.ty().oid)));
    }
    objects
}

/// Whether the node uses `default_text_search_config`, which may name any configuration.
fn reads_default_config(node: &Expr) -> bool {
    let entry = node.builtin_function().and_then(functions::by_id);
    entry.is_some_and(|it| {
        it.volatility == Volatility::Stable && (it.name.contains("to_ts") || it.name.starts_with("ts_"))
    })
}

/// Whether the result may show the names of fields or of enum labels, as that of `hstore(record)` does.
fn may_read_names(node: &Expr) -> bool {
    match node {
        Expr::Routine { .. } => true,
        Expr::Call { args, .. } => args.iter().any(|arg| arg.ty().is_row()),
        _ => false,
    }
}

fn used_by(descriptor: &Descriptor) -> Vec<ObjectId> {
    match descriptor {
        Descriptor::Relation(row) if !matches!(row.kind, RelationKind::View { .. }) => {
            row.visible_columns().filter_map(|field| ObjectId::of_type(field.ty.oid)).collect()
        }
        _ => descriptor.dependencies().into_iter().map(|edge| edge.referenced).collect(),
    }
}

/// The parts of an object that determine results. `None` for a kind of object on which no immutable expression depends.
fn definition_of(descriptor: &Descriptor) -> Option<String> {
    let text_of = |query: &StoredQuery| format!("{:?}", (&query.text, &query.depends_on));
    Some(match descriptor {
        Descriptor::Routine(routine) => {
            let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
            let body: Vec<String> = statements.map(|query| text_of(query)).collect();
            let header = (routine.schema, &routine.name, &routine.kind, &routine.parameters);
            let options = (routine.strict, routine.security_definer, &routine.settings);
            format!("{:?}", (header, &routine.language, &routine.source, body, options))
        }
        Descriptor::TextSearch(object) => format!("{:?}", object.definition),
        Descriptor::Type(ty) => format!("{:?}", ty.kind),
        Descriptor::Relation(row) => {
            let fields: Vec<_> = row.visible_columns().map(|field| (&field.name, field.ty)).collect();
            let query = if let RelationKind::View { query } = &row.kind { text_of(query) } else { String::new() };
            format!("{fields:?}{query}")
        }
        // Only the functions of operators and casts matter, and those are listed separately.
        Descriptor::Operator(_) | Descriptor::Cast(_) => String::new(),
        _ => return None,
    })
}
