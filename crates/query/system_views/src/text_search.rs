//! The catalogs of text search.

use std::sync::Arc;

use catalog::builtin::PG_CATALOG;
use catalog::quote::quote_literal;
use catalog::{TextSearchDescriptor, TextSearchKind};
use types::Row;
use types::text_search::{DEFAULT_PARSER, Definition, Template};

use crate::VirtualContext;
use crate::pg_type::function;
use crate::row::row;
use crate::selection::Selection;

pub(super) fn configurations(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |it: Arc<TextSearchDescriptor>| {
        row! { selection; oid: it.oid, cfgname: &it.name, cfgnamespace: it.schema, cfgowner: it.owner, cfgparser: DEFAULT_PARSER }
    };
    cx.catalog.text_search_objects(cx.database(), TextSearchKind::Configuration).into_iter().map(make).collect()
}

pub(super) fn mappings(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for configuration in cx.catalog.text_search_objects(cx.database(), TextSearchKind::Configuration) {
        for (token, dictionaries) in configuration.definition.mappings() {
            rows.extend((1_i32..).zip(dictionaries).map(|(number, dictionary)| {
                row! { selection; mapcfg: configuration.oid, maptokentype: *token, mapseqno: number, mapdict: *dictionary }
            }));
        }
    }
    rows
}

pub(super) fn dictionaries(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |dictionary: Arc<TextSearchDescriptor>| {
        let Definition::Dictionary { template, options } = &*dictionary.definition else { return None };
        let options: Vec<String> =
            options.iter().map(|(name, value)| format!("{name} = {}", quote_literal(value))).collect();
        Some(row! { selection;
            oid: dictionary.oid,
            dictname: &dictionary.name,
            dictnamespace: dictionary.schema,
            dictowner: dictionary.owner,
            dicttemplate: template.oid(),
            dictinitoption: (!options.is_empty()).then(|| options.join(", ")),
        })
    };
    cx.catalog.text_search_objects(cx.database(), TextSearchKind::Dictionary).into_iter().filter_map(make).collect()
}

pub(super) fn parsers(selection: &Selection<'_>) -> Vec<Row> {
    vec![row! { selection;
        oid: DEFAULT_PARSER,
        prsname: "default",
        prsnamespace: PG_CATALOG,
        prsstart: function("prsd_start"),
        prstoken: function("prsd_nexttoken"),
        prsend: function("prsd_end"),
        prsheadline: function("prsd_headline"),
        prslextype: function("prsd_lextype"),
    }]
}

pub(super) fn templates(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |template: Template| {
        let (name, schema) = (template.name(), cx.catalog.builtin_schema(cx.database(), template.extension())?);
        Some(row! { selection;
            oid: template.oid(),
            tmplname: name,
            tmplnamespace: schema,
            tmplinit: function(&format!("d{name}_init")),
            tmpllexize: function(&format!("d{name}_lexize")),
        })
    };
    Template::ALL.into_iter().filter_map(make).collect()
}
