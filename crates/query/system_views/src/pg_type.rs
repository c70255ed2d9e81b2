//! `pg_type`, `pg_enum` and `pg_range`.

use std::sync::LazyLock;

use catalog::builtin::{PG_CATALOG, ROOT};
use catalog::tsv::{lines, number};
use catalog::virtual_relations::{VirtualRelation, by_name};
use catalog::{Catalog, IndexMethod, ObjectId, OperatorClass, TypeDefinition, TypeDescriptor};
use types::{NAME_BYTES_MAX, Oid, Row, SqlType, TypeEntry, UserTypeKind};

use crate::VirtualContext;
use crate::node_tree::NodeTree;
use crate::row::{Fixed, row};
use crate::selection::{Allowed, Filter, Selection, sorted};

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    static BUILT_IN: LazyLock<Fixed> = LazyLock::new(|| {
        let relation = by_name(PG_CATALOG, "pg_type").expect("pg_type is a relation");
        let entries = types::all().iter().filter(|entry| entry.extension.is_none());
        Fixed::new(entries.map(|entry| built_in(relation, entry, PG_CATALOG)).collect())
    });
    static OF_EXTENSIONS: LazyLock<Vec<&TypeEntry>> =
        LazyLock::new(|| types::all().iter().filter(|entry| entry.extension.is_some()).collect());
    let mut rows = BUILT_IN.rows(selection);
    let is_selected =
        |entry: &&TypeEntry| selection.admits_oid("oid", entry.oid) && selection.admits_text("typname", entry.name);
    let make = |entry: &TypeEntry| Some(built_in(selection.relation, entry, cx.extension_schema(entry.extension)?));
    rows.extend(OF_EXTENSIONS.iter().copied().filter(is_selected).filter_map(make));
    rows.extend(user_type_oids(cx, selection).into_iter().filter_map(|oid| user_type(cx, selection, oid.into())));
    rows
}

/// The user types and row types that may match, with their array types.
fn user_type_oids(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Oid> {
    let array_of = |oid: Oid| SqlType::from(oid).array().map(|ty| ty.oid);
    if let Some(oids) = selection.oids("oid") {
        return oids.to_vec();
    }
    if let Some(elements) = selection.valid_oids("typelem") {
        return elements.iter().copied().filter_map(array_of).collect();
    }
    if let Some(relations) = selection.valid_oids("typrelid") {
        return relations.iter().filter_map(|oid| cx.layout(cx.catalog.table(*oid)?).row_type()).collect();
    }
    let name = selection.filter("typname").and_then(with_element_names);
    let mut oids = Vec::new();
    // The array of a row type is a base type.
    if selection.admits_letter("typtype", 'c') || selection.admits_letter("typtype", 'b') {
        let classes = cx.classes(selection.filter("typnamespace"), name.as_ref());
        let tables = classes.iter().filter(|class| class.index.is_none()).map(|class| cx.layout(class.table));
        oids.extend(tables.filter_map(|table| table.row_type()));
    }
    for ty in cx.types_named(name.as_ref()) {
        if [ty.schema, ty.multirange_schema()].into_iter().any(|schema| selection.admits_oid("typnamespace", schema)) {
            oids.extend([ty.oid].into_iter().chain(ty.multirange().map(|(oid, _)| oid)));
        }
    }
    oids.into_iter().flat_map(|oid| [oid].into_iter().chain(array_of(oid))).collect()
}

/// A filter that also allows the elements of the array types that `names` allows. `None` if their names cannot be derived.
fn with_element_names(names: &Filter) -> Option<Filter> {
    let allowed = match &names.allowed {
        Allowed::Prefix(prefix) if !prefix.starts_with('_') => names.allowed.clone(),
        Allowed::Texts(texts) => {
            let elements = || texts.iter().filter_map(|text| text.strip_prefix('_'));
            // The name of an array is cut off at a character, which has up to four bytes.
            if elements().any(|element| element.len() + 4 >= NAME_BYTES_MAX) {
                return None;
            }
            Allowed::Texts(sorted(texts.iter().cloned().chain(elements().map(Into::into)).collect()))
        }
        _ => return None,
    };
    Some(Filter { allowed, ..*names })
}

/// A built-in function by the name that `pg_type` or `pg_operator` has for it.
pub(super) fn function(name: &str) -> Oid {
    functions::by_name(name).first().map_or(Oid(0), |entry| Oid(entry.id.0))
}

/// How values of a type are laid out in PostgreSQL.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub len: i16,
    pub by_value: bool,
    pub align: char,
    pub storage: char,
}

impl Layout {
    pub fn of(catalog: &Catalog, ty: SqlType) -> Layout {
        let ty = catalog.base_type(ty);
        if let Some(entry) = ty.entry() {
            return Layout { len: entry.len, by_value: entry.by_value, align: entry.align, storage: entry.storage };
        }
        if ty.is_enum() {
            return Layout { len: 4, by_value: true, align: 'i', storage: 'p' };
        }
        let is_wide =
            ty.is_composite() || ty.element().is_some_and(|element| Layout::of(catalog, element).align == 'd');
        Layout { len: -1, by_value: false, align: if is_wide { 'd' } else { 'i' }, storage: 'x' }
    }
}

/// `pg_type.typcollation`.
pub(super) fn type_collation(catalog: &Catalog, ty: SqlType) -> Oid {
    let scalar = ty.element().filter(|_| ty.user_id().is_some()).unwrap_or(ty);
    let declared = catalog.domain_chain(scalar.oid).find_map(|(_, domain)| domain.collation);
    declared.or_else(|| catalog.base_type(scalar).entry().map(|entry| entry.collation)).unwrap_or_default()
}

fn built_in(relation: &VirtualRelation, entry: &TypeEntry, schema: Oid) -> Row {
    let kind = entry.kind.letter();
    let analyze = match kind {
        'r' => "range_typanalyze",
        'm' => "multirange_typanalyze",
        _ if entry.is_array() && !entry.is_vector() => "array_typanalyze",
        _ if entry.name == "tsvector" => "ts_typanalyze",
        _ => "-",
    };
    row! { relation;
        oid: entry.oid,
        typname: entry.name,
        typnamespace: schema,
        typowner: ROOT,
        typlen: entry.len,
        typbyval: entry.by_value,
        typtype: kind,
        typcategory: entry.category.letter(),
        typispreferred: entry.preferred,
        typisdefined: true,
        typdelim: entry.delimiter,
        typrelid: Oid(0),
        typsubscript: function(entry.subscript),
        typelem: entry.element,
        typarray: entry.array,
        typinput: function(entry.input),
        typoutput: function(entry.output),
        typreceive: function(entry.receive),
        typsend: function(entry.send),
        typmodin: function(entry.modifier_in),
        typmodout: function(entry.modifier_out),
        typanalyze: function(analyze),
        typalign: entry.align,
        typstorage: entry.storage,
        typnotnull: false,
        typbasetype: Oid(0),
        typtypmod: -1,
        typndims: 0,
        typcollation: entry.collation,
    }
}

/// `typtype` of a user type, and the prefix of the names of its support functions.
fn kind_of(ty: SqlType) -> (char, &'static str) {
    match ty.user_kind() {
        None => ('b', "array"),
        Some(UserTypeKind::Composite) => ('c', "record"),
        Some(UserTypeKind::Enum) => ('e', "enum"),
        Some(UserTypeKind::Domain) => ('d', "domain"),
        Some(UserTypeKind::Range) => ('r', "range"),
        Some(UserTypeKind::Multirange) => ('m', "multirange"),
    }
}

fn user_type(cx: &VirtualContext<'_>, selection: &Selection<'_>, ty: SqlType) -> Option<Row> {
    let (id, catalog) = (ty.user_id()?, cx.catalog);
    let (schema, name) = catalog.type_identity(cx.database(), ty.oid).filter(|(schema, _)| cx.has_schema(*schema))?;
    if !catalog::builtin::exists_in(cx.path.version, id.object) {
        return None;
    }
    let is_shell = catalog.is_shell(ty.element().unwrap_or(ty).oid);
    let (kind, prefix) = if is_shell { ('p', "shell") } else { kind_of(ty) };
    if is_shell && id.is_array || !selection.admits_letter("typtype", kind) || !selection.admits_text("typname", &name)
    {
        return None;
    }
    let owner = || {
        ObjectId::of_type(ty.oid).map(ObjectId::descriptor).and_then(|(kind, oid)| catalog.get(kind, oid)?.1.owner())
    };
    let domain = catalog.user_type(ty.oid).and_then(|found| found.domain());
    let default = domain.and_then(|domain| domain.default.as_ref());
    let (base, layout) = (catalog.base_type(ty), Layout::of(catalog, ty));
    let base_prefix = if is_shell { prefix } else { kind_of(base).1 };
    let support = |prefix: &str, suffix: &str| function(&format!("{prefix}_{suffix}"));
    // A domain has the output functions of its base type.
    let output = |of_entry: fn(&TypeEntry) -> &str, suffix| {
        base.entry().map_or_else(|| support(base_prefix, suffix), |entry| function(of_entry(entry)))
    };
    Some(row! { selection;
        oid: ty.oid,
        typname: name,
        typnamespace: schema,
        typowner: owner().unwrap_or(ROOT),
        typlen: layout.len,
        typbyval: layout.by_value,
        typtype: kind,
        typcategory: if is_shell { 'P' } else { base.category().letter() },
        typispreferred: false,
        typisdefined: !is_shell,
        typdelim: catalog.base_type(ty.element().unwrap_or(ty)).entry().map_or(',', |entry| entry.delimiter),
        typrelid: if ty.is_composite() { catalog::builtin::listed_oid(id.object) } else { Oid(0) },
        typsubscript: support(prefix, "subscript_handler"),
        typelem: ty.element().map_or(Oid(0), |element| element.oid),
        typarray: ty.array().filter(|_| !is_shell).map_or(Oid(0), |array| array.oid),
        typinput: support(prefix, "in"),
        typoutput: output(|entry| entry.output, "out"),
        typreceive: support(prefix, "recv"),
        typsend: output(|entry| entry.send, "send"),
        typmodin: Oid(0),
        typmodout: Oid(0),
        typanalyze: support(prefix, "typanalyze"),
        typalign: layout.align,
        typstorage: layout.storage,
        typnotnull: domain.is_some_and(|domain| domain.not_null),
        typbasetype: domain.map_or(Oid(0), |domain| domain.base.oid),
        typtypmod: domain.map_or(-1, |domain| domain.base.typmod),
        typndims: i32::from(domain.is_some_and(|domain| domain.base.element().is_some())),
        typcollation: type_collation(catalog, ty),
        typdefaultbin: default.map(|_| NodeTree::DomainDefault(ty.oid)),
        typdefault: default.map(|default| cx.deparser().default_expression(default)),
    })
}

pub(super) fn enums(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let types = match selection.oids("enumtypid") {
        Some(oids) => oids.iter().filter_map(|oid| cx.catalog.user_type(*oid)).collect(),
        None => cx.catalog.user_types(cx.database()),
    };
    let labels = types.into_iter().flat_map(|ty| {
        // PostgreSQL returns them in the order of their creation.
        let mut labels: Vec<_> = ty.labels().iter().map(|label| (ty.oid, label)).collect();
        labels.sort_by_key(|(_, label)| label.oid);
        labels
    });
    labels
        .map(|(ty, label)| row! { selection; oid: label.oid, enumtypid: ty, enumsortorder: label.sort_order, enumlabel: &label.name })
        .collect()
}

pub(super) fn ranges(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |oids: [Oid; 7]| {
        row! { selection;
            rngtypid: oids[0],
            rngsubtype: oids[1],
            rngmultitypid: oids[2],
            rngcollation: oids[3],
            rngsubopc: oids[4],
            rngcanonical: oids[5],
            rngsubdiff: oids[6],
        }
    };
    let of_user = |ty: &TypeDescriptor| {
        let TypeDefinition::Range(range) = &ty.kind else { return None };
        let collation = range.collation.map(|id| types::Collation::from_oid(id).oid());
        let collation = collation.unwrap_or_else(|| type_collation(cx.catalog, range.subtype.into()));
        let class = OperatorClass::default_for(IndexMethod::BTree, cx.catalog.base_type(range.subtype.into()))?.oid;
        Some([
            ty.oid,
            range.subtype,
            ty.multirange()?.0,
            collation,
            class,
            Oid(0),
            range.difference.unwrap_or_default(),
        ])
    };
    let built_in = lines(include_str!("../data/range.tsv")).map(|line| std::array::from_fn(|at| Oid(number(line[at]))));
    built_in.chain(cx.catalog.user_types(cx.database()).into_iter().filter_map(|ty| of_user(ty))).map(make).collect()
}
