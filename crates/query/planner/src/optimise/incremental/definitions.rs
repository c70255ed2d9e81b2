//! The definitions that decide the values of a view's immutable expressions, although DDL can change them: functions, text
//! search objects, and the types that functions use. The view is computed again when one of them changes.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Catalog, Descriptor, DescriptorId, ObjectId, RoutineDescriptor, SearchPath, TextSearchKind};
use functions::Expr;
use types::{Datum, Oid};

#[derive(Default)]
pub(super) struct UsedDefinitions(BTreeMap<DescriptorId, String>);

impl UsedDefinitions {
    /// Adds all that one node of an expression uses, at any depth.
    pub fn add(&mut self, catalog: &Catalog, path: &SearchPath, node: &Expr) {
        let mut pending = match (node, TextSearchKind::of_type(node.ty())) {
            (Expr::Const { value: Datum::Oid(oid), .. }, Some(_)) => vec![ObjectId::TextSearch(Oid(*oid))],
            (_, Some(kind)) => {
                catalog.text_search_objects(path.database, kind).iter().map(|it| ObjectId::TextSearch(it.oid)).collect()
            }
            (_, None) => Vec::new(),
        };
        if let Expr::Routine { routine, .. } = node {
            pending.push(ObjectId::Routine(routine.oid));
        }
        if may_read_names(node) {
            node.walk(&mut |part| pending.extend(ObjectId::of_type(part.ty().oid)));
        }
        while let Some(id) = pending.pop().map(ObjectId::descriptor) {
            if !self.0.contains_key(&id)
                && let Some((_, descriptor)) = catalog.get(id.0, id.1)
                && !catalog.is_temporary(&descriptor)
                && let Some(definition) = definition_of(&descriptor)
            {
                self.0.insert(id, definition);
                pending.extend(used_by(catalog, path, &descriptor));
            }
        }
    }

    pub fn are_those_of(&self, catalog: &Catalog) -> bool {
        let present = |id: &DescriptorId| definition_of(&catalog.get(id.0, id.1)?.1);
        self.0.iter().all(|(id, known)| present(id).as_ref() == Some(known))
    }

    pub fn signature(&self) -> String {
        format!("{:?}", self.0)
    }
}

/// Whether the result may show the names of fields or of enum labels, as that of `hstore(record)` does.
fn may_read_names(node: &Expr) -> bool {
    match node {
        Expr::Routine { .. } => true,
        Expr::Call { args, .. } => args.iter().any(|arg| arg.ty().is_row()),
        _ => false,
    }
}

fn used_by(catalog: &Catalog, path: &SearchPath, descriptor: &Descriptor) -> Vec<ObjectId> {
    let known = descriptor.dependencies().into_iter().map(|edge| edge.referenced);
    match descriptor {
        Descriptor::Relation(row) => {
            row.visible_columns().filter_map(|field| ObjectId::of_type(field.ty.oid)).collect()
        }
        Descriptor::Routine(routine) => known.chain(named_in(catalog, path, routine)).collect(),
        _ => known.collect(),
    }
}

/// The parts of an object that determine results. `None` for a kind of object on which no immutable expression depends.
fn definition_of(descriptor: &Descriptor) -> Option<String> {
    Some(match descriptor {
        Descriptor::Routine(routine) => {
            let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
            let body: Vec<_> = statements.map(|query| (&query.text, &query.depends_on)).collect();
            let flags = (routine.strict, routine.security_definer);
            format!("{:?}", (&routine.language, &routine.source, body, &routine.parameters, flags, &routine.settings))
        }
        Descriptor::TextSearch(object) => format!("{:?}", object.definition),
        Descriptor::Type(ty) => format!("{:?}", ty.kind),
        Descriptor::Relation(row) => {
            let fields: Vec<_> = row.visible_columns().map(|field| (&field.name, field.ty)).collect();
            format!("{fields:?}")
        }
        // Only its function matters.
        Descriptor::Operator(_) => String::new(),
        _ => return None,
    })
}

/// The objects that a body in a string may use. The catalog does not know them, so each whose name occurs in it counts.
pub fn named_in(catalog: &Catalog, path: &SearchPath, routine: &RoutineDescriptor) -> Vec<ObjectId> {
    let settings: Vec<&str> = routine.settings.iter().map(|(_, value)| value.as_str()).collect();
    let text = format!("{} {}", routine.source, settings.join(" ")).to_lowercase();
    let is_separator = |character: char| !character.is_alphanumeric() && character != '_';
    let words: BTreeSet<&str> = text.split(is_separator).collect();
    let occurs = |name: &str| {
        let name = name.to_lowercase();
        if name.contains(is_separator) { text.contains(&name) } else { words.contains(name.as_str()) }
    };
    let is_named = |schema: Oid, name: &str| {
        occurs(name) && (path.schemas.contains(&schema) || occurs(catalog.schema_name(schema)))
    };
    let routines = catalog.routines(path.database).into_iter().filter(|it| is_named(it.schema, &it.name));
    let mut named: Vec<ObjectId> = routines.map(|it| ObjectId::Routine(it.oid)).collect();
    let operators = catalog.operators(path.database).into_iter().filter(|it| is_named(it.schema, &it.name));
    named.extend(operators.map(|it| ObjectId::Operator(it.oid)));
    for kind in [TextSearchKind::Configuration, TextSearchKind::Dictionary] {
        let objects = catalog.text_search_objects(path.database, kind).into_iter();
        named.extend(objects.filter(|it| is_named(it.schema, &it.name)).map(|it| ObjectId::TextSearch(it.oid)));
    }
    named
}
