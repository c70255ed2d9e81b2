//! Scripts of statements and their plans, in `testscripts/`.
//!
//! A line is `> SQL`. CREATE TABLE and CREATE INDEX make the catalog; every other statement is bound and optimised, and
//! its plan printed. Tags: `[trace]` also prints the bound plan and the plan after each pass that changed it, `[costs]`
//! rows and costs, `[verbose]` the output of each node.

use std::error::Error;
use std::fmt::Write;

use catalog::{Catalog, IndexColumn, IndexDescriptor, IndexMethod, RelationKind, StoredExpr, TableDescriptor, testing};
use keyspace::{IndexId, TableId};
use planner::bind::{self, Definition, Environment};
use planner::optimise::{Partitions, Planning, optimise_traced, unoptimised};
use planner::plan::{ExplainStyle, Plan, explain};
use sqlstate::SqlResult;
use syntax::ast::{
    self, ColumnConstraintKind, Ddl, Direction, IndexExpr, Statement, TableConstraintKind, TableElement,
};
use types::{Oid, SqlType};

const DATABASE: Oid = Oid(16_384);
const PUBLIC: Oid = Oid(2200);

#[derive(Default)]
struct Script {
    tables: Vec<TableDescriptor>,
    next_oid: u32,
}

impl goldenscript::Runner for Script {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &Self::Command, context: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let source = &command.name;
        let mut out = String::new();
        for parsed in syntax::parse(source)? {
            match &parsed.statement {
                Statement::Ddl(ddl) => self.define(source, ddl)?,
                statement => self.plan(source, statement, context, &mut out)?,
            }
        }
        Ok(out)
    }
}

impl Script {
    fn catalog(&self) -> Catalog {
        testing::catalog(DATABASE, &[(PUBLIC, "public")], self.tables.clone())
    }

    fn plan(
        &self,
        source: &str,
        statement: &Statement,
        context: &goldenscript::Context,
        out: &mut String,
    ) -> Result<(), Box<dyn Error>> {
        let catalog = self.catalog();
        let path = catalog.search_path(DATABASE, "root", &["public"]);
        let bound = bind::bind(statement, Environment::new(&catalog, &path, source))?;
        let style = ExplainStyle {
            catalog: catalog::Deparser::new(&catalog, &path),
            costs: context.tags.contains("costs"),
            verbose: context.tags.contains("verbose"),
            timing: false,
            actual: None,
        };
        let text = |plan: &Plan| explain(plan, &style).join("\n");
        let trace = context.tags.contains("trace");
        let partitions = &Partitions::new(&catalog, &|_| None, None);
        let mut planning = Planning { slots: bound.slots, cancellation: &|| Ok(()), partitions };
        let mut before = text(&unoptimised(bound.plan.clone(), &planning)?);
        if trace {
            writeln!(out, "bound:\n{before}")?;
        }
        let fields = bound.plan.result_fields().to_vec();
        let plan = optimise_traced(bound.plan, &mut planning, &mut |pass, plan| {
            let after = text(plan);
            if trace && after != before {
                out.push_str(&format!("{pass}:\n{after}\n"));
            }
            before = after;
        })?;
        assert_eq!(plan.fields, fields, "the columns of the result are as before");
        if !trace {
            writeln!(out, "{}", text(&plan))?;
        }
        Ok(())
    }

    fn oid(&mut self) -> Oid {
        self.next_oid += 1;
        Oid(16_400 + self.next_oid)
    }

    fn define(&mut self, source: &str, ddl: &Ddl) -> SqlResult<()> {
        match ddl {
            Ddl::CreateTable(create) => self.create_table(create),
            Ddl::CreateIndex(create) => self.create_index(source, create),
            other => panic!("the scripts have no {other:?}"),
        }
    }

    fn create_table(&mut self, create: &ast::CreateTable) -> SqlResult<()> {
        let oid = self.oid();
        let kind = RelationKind::Table { storage: TableId(u64::from(oid.0)) };
        let mut table = TableDescriptor::empty(oid, DATABASE, PUBLIC, create.name.name.as_str(), kind);
        let mut primary: Vec<String> = Vec::new();
        let mut primary_shards = None;
        let mut unique: Vec<Vec<String>> = Vec::new();
        for element in &create.elements {
            match element {
                TableElement::Column(column) => {
                    let name = column.name.text.clone();
                    let ty = column.ty.names.last().expect("a type has a name").as_str();
                    let ty: SqlType = types::parse_name(ty)?;
                    let descriptor = table.add_column(&name, ty);
                    for constraint in &column.constraints {
                        match &constraint.kind {
                            ColumnConstraintKind::NotNull { .. } => descriptor.not_null = true,
                            ColumnConstraintKind::PrimaryKey { options } => {
                                primary = vec![name.clone()];
                                primary_shards = shards(options);
                            }
                            ColumnConstraintKind::Unique { .. } => unique.push(vec![name.clone()]),
                            ColumnConstraintKind::Default(source) => {
                                descriptor.default = Some(StoredExpr::from_text(&source.text))
                            }
                            other => panic!("the scripts have no {other:?}"),
                        }
                    }
                }
                TableElement::Constraint(constraint) => match &constraint.kind {
                    TableConstraintKind::PrimaryKey { columns, options, .. } => {
                        primary = columns.iter().map(|name| name.text.clone()).collect();
                        primary_shards = shards(options);
                    }
                    TableConstraintKind::Unique { columns, .. } => {
                        unique.push(columns.iter().map(|name| name.text.clone()).collect())
                    }
                    other => panic!("the scripts have no {other:?}"),
                },
                TableElement::Like { .. } => panic!("the scripts have no LIKE"),
            }
        }
        table.add_row_id();
        if !primary.is_empty() {
            let names: Vec<&str> = primary.iter().map(String::as_str).collect();
            table = testing::with_primary_key(table, Oid(oid.0 + 1000), &names);
            table.indexes[0].shards = primary_shards;
        }
        for columns in unique {
            let name = format!("{}_{}_key", table.name, columns.join("_"));
            let key = columns.iter().map(|name| IndexColumn::new(column_id(&table, name))).collect();
            let index = IndexDescriptor { unique: true, columns: key, ..self.new_index(&table, &name) };
            table.indexes.push(index);
        }
        self.tables.push(table);
        Ok(())
    }

    fn new_index(&mut self, table: &TableDescriptor, name: &str) -> IndexDescriptor {
        IndexDescriptor::new(IndexId(table.indexes.len() as u64 + 1), self.oid(), name, Vec::new())
    }

    fn create_index(&mut self, source: &str, create: &ast::CreateIndex) -> SqlResult<()> {
        let catalog = self.catalog();
        let path = catalog.search_path(DATABASE, "root", &["public"]);
        let position = self.tables.iter().position(|table| table.name == create.table.name.text);
        let mut table = self.tables.remove(position.expect("a table of the script"));
        let stored = |written: &ast::SourceExpr, kind| {
            let bound = bind::bind_definition(&written.expr, kind, Environment::new(&catalog, &path, source))?;
            SqlResult::Ok(StoredExpr::of_row(&table, bound))
        };
        let mut index = IndexDescriptor {
            unique: create.unique,
            method: create.method.as_ref().and_then(|name| IndexMethod::named(name.as_str())).unwrap_or_default(),
            include: create.include.iter().map(|name| column_id(&table, name.as_str())).collect(),
            predicate: create
                .filter
                .as_ref()
                .map(|filter| stored(filter, Definition::IndexPredicate(&table)))
                .transpose()?,
            shards: shards(&create.options),
            ..self.new_index(&table, &create.name.as_ref().expect("indexes of the scripts have names").text)
        };
        for element in &create.columns {
            let column = match &element.expr {
                IndexExpr::Column(name) => column_id(&table, name.as_str()),
                IndexExpr::Expr(key) => index.add_expression(stored(key, Definition::IndexKey(&table))?),
            };
            let descending = element.direction == Direction::Descending;
            index.columns.push(IndexColumn { descending, nulls_first: descending, ..IndexColumn::new(column) });
        }
        table.indexes.push(index);
        self.tables.push(table);
        Ok(())
    }
}

fn column_id(table: &TableDescriptor, name: &str) -> catalog::ColumnId {
    table.column_named(name).expect("a column of the table").id
}

/// `WITH (hash_shards = …)`
fn shards(options: &[ast::Setting]) -> Option<u32> {
    let value = options.first()?.value.as_ref()?;
    Some(value.to_text().parse().expect("a number of shards"))
}

#[test]
fn scripts() {
    let folder = "tests/testscripts";
    let mut scripts: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    scripts.sort();
    assert!(scripts.len() > 5, "where are the scripts?");
    for script in scripts {
        goldenscript::run(&mut Script::default(), script).unwrap();
    }
}
