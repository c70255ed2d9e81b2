//! Turns each node of a query's normal form into an operator of a circuit, or refuses it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use catalog::{Catalog, ColumnId, Deparser, ObjectId, SearchPath, Table};
use functions::{Aggregate, Expr};
use keyspace::TableId;
use sqlstate::{SqlError, SqlResult};
use types::{PartTypes, SqlType};

use super::circuit::{Circuit, Fold, FoldKind, Grouping, JoinStep, Mapping, Member, Step, StepKind, TableRead};
use super::definitions::{UsedDefinitions, objects_of};
use super::normal_form::normalise;
use super::refusal::{refuse, require_immutable};
use crate::optimise::analysis::uniqueness::is_unique_on;
use crate::optimise::hints::Hints;
use crate::optimise::logical::{PassContext, refers_to};
use crate::optimise::partitions::Partitions;
use crate::plan::expression::{boolean, map_columns};
use crate::plan::{Join, Node, Plan, Scan, deeper};

/// Running a circuit recurses this deep at most.
const DEPTH_MAX: usize = 100;

impl Circuit {
    /// Compiles a bound plan that has so many parameter `slots`.
    pub fn of_plan(
        catalog: &Catalog,
        path: &SearchPath,
        mut plan: Plan,
        slots: usize,
        cancellation: &dyn Fn() -> SqlResult<()>,
    ) -> SqlResult<Circuit> {
        let no_statistics = |_: &Table| None;
        let partitions = Partitions::new(catalog, &no_statistics, None);
        let cx = &mut PassContext::new(&plan, slots, Hints::default(), &partitions, cancellation);
        normalise(&mut plan, cx)?;
        if plan.nodes().any(|node| matches!(node, Node::Recursive { .. })) {
            return Err(refuse("WITH RECURSIVE"));
        }
        let (sources, signature, member_signatures, objects, row_types) = Default::default();
        let mut compiler = Compiler {
            catalog,
            path,
            sources,
            signature,
            member_signatures,
            objects,
            row_types,
            groupings: 0,
            float_sums: 0,
            joins_above: 0,
        };
        let (root, key) = (compiler.step(&plan, 0)?, key_of(&plan));
        compiler.sign(&key);
        let definitions = UsedDefinitions::of(catalog, path.database, &path.schemas, compiler.objects);
        compiler.signature += &definitions.signature();
        compiler.signature.extend(compiler.row_types.iter().map(String::as_str));
        Ok(Circuit {
            root,
            key,
            sources: compiler.sources.into_values().collect(),
            signature: compiler.signature,
            member_signatures: compiler.member_signatures,
            is_approximate: compiler.float_sums > 0,
            row_types: compiler.row_types,
            definitions,
            slots: cx.slots,
            free_column: cx.columns,
        })
    }

    /// Whether its functions are the same in `catalog`. A call runs the present definition, whatever timestamp is read.
    pub fn has_functions_of(&self, catalog: &Catalog) -> bool {
        self.definitions.are_those_of(catalog)
    }
}

struct Compiler<'a> {
    catalog: &'a Catalog,
    path: &'a SearchPath,
    sources: BTreeMap<TableId, Table>,
    signature: String,
    member_signatures: String,
    /// The definitions of these, and the row types in use, are a part of the signature.
    objects: Vec<ObjectId>,
    row_types: BTreeSet<String>,
    groupings: u64,
    float_sums: usize,
    joins_above: usize,
}

impl Compiler<'_> {
    fn step(&mut self, plan: &Plan, depth: usize) -> SqlResult<Step> {
        if depth > DEPTH_MAX {
            return Err(refuse(format_args!("more than {DEPTH_MAX} levels of operators")));
        }
        let types: Vec<SqlType> = plan.outputs().iter().map(|column| column.field.ty).collect();
        self.sign(&types);
        if plan.nodes().all(is_linear) {
            let members = self.members(plan)?;
            self.member_signatures.extend(members.iter().map(|member| member.signature.as_str()).chain(["\n"]));
            return Ok(Step { kind: StepKind::Source(members), inputs: Vec::new(), types, plan: plan.clone() });
        }
        let kind = self.kind_of(plan)?;
        self.check_node(plan)?;
        let (float_sums, mut inputs) = (self.float_sums, Vec::new());
        let is_join = matches!(kind, StepKind::Join(_));
        self.joins_above += usize::from(is_join);
        for input in plan.node.inputs() {
            inputs.push(deeper(|| self.step(input, depth + 1))?);
        }
        self.joins_above -= usize::from(is_join);
        // A join also computes its inputs by queries, whose rows must be those that the circuit has passed on.
        if is_join && self.float_sums > float_sums {
            return Err(refuse("a join with a sum or an average of floating-point numbers")
                .with_hint("Cast the numbers to numeric, or make the aggregation an incremental view of its own."));
        }
        self.sign(&inputs.len());
        Ok(Step { kind, inputs, types, plan: plan.clone() })
    }

    fn kind_of(&mut self, plan: &Plan) -> SqlResult<StepKind> {
        let row: Vec<usize> = plan.node.inputs().into_iter().flat_map(output_ids).collect();
        let over_input = |expr: &Expr| positional(expr, &row);
        if let Some(mapping) = mapping_of(plan) {
            self.sign(&mapping);
            return Ok(StepKind::Map(mapping));
        }
        let what = match &plan.node {
            Node::Append(_) => return Ok(StepKind::Union),
            Node::Join(join) => return Ok(self.join(join, &row)),
            Node::Aggregate { keys, aggregates, grouping_sets: None, .. } => {
                let folds = aggregates.iter().map(|call| self.fold(call, &row)).collect::<SqlResult<Vec<Fold>>>()?;
                return Ok(self.group(keys.iter().map(over_input).collect(), folds, keys.is_empty()));
            }
            Node::Distinct { input, on: None, .. } => {
                let keys = input.outputs().into_iter().map(|column| over_input(&column.expr())).collect();
                return Ok(self.group(keys, Vec::new(), false));
            }
            Node::Aggregate { .. } => "GROUPING SETS, ROLLUP or CUBE",
            Node::Distinct { .. } => "DISTINCT ON",
            Node::VirtualScan { .. } => "a system view or a sequence",
            Node::FunctionScan { .. } | Node::ProjectSet { .. } => "a set-returning function or a function in FROM",
            Node::Sample { .. } => "TABLESAMPLE",
            Node::Apply(_) | Node::InitPlan { .. } => "a subquery that is not equivalent to a join",
            Node::Window { .. } => "a window function",
            Node::Sort { .. } | Node::Limit { .. } => "LIMIT or OFFSET",
            Node::SetOperation { .. } => "INTERSECT or EXCEPT",
            Node::With { .. } | Node::CteScan { .. } | Node::Recursive { .. } | Node::WorkingTable { .. } => {
                "a WITH query that cannot be inlined"
            }
            Node::LockRows { .. } | Node::Modify(_) => "a clause that locks or changes rows",
            Node::Scan(_) | Node::Values { .. } | Node::Filter { .. } | Node::Project { .. } => {
                unreachable!("the node is a source or a mapping")
            }
            Node::Barrier { .. } | Node::LookupJoin { .. } => {
                return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the query of a view is not in normal form"));
            }
        };
        Err(refuse(what))
    }

    /// The members of a plan whose nodes are all linear.
    fn members(&mut self, plan: &Plan) -> SqlResult<Vec<Member>> {
        self.check_node(plan)?;
        let mut members = match &plan.node {
            Node::Scan(scan) => vec![self.table_member(scan, plan)?],
            Node::Values { rows } => {
                vec![Member { read: None, mappings: Vec::new(), signature: format!("{rows:?}"), plan: plan.clone() }]
            }
            _ => Vec::new(),
        };
        for input in plan.node.inputs() {
            members.extend(deeper(|| self.members(input))?);
        }
        if let Some(mapping) = mapping_of(plan).map(Arc::new) {
            let signature = format!("{mapping:?}");
            for member in &mut members {
                member.signature.push_str(&signature);
                member.mappings.push(mapping.clone());
            }
        }
        Ok(members)
    }

    fn table_member(&mut self, scan: &Scan, plan: &Plan) -> SqlResult<Member> {
        let table = &scan.table;
        let storage = table.storage().filter(|_| table.stores_rows()).ok_or_else(|| refuse("a sequence"))?;
        let position = |id: &ColumnId| {
            let found = table.row_columns().position(|column| column.id == *id);
            found.ok_or_else(|| refuse(format_args!("the system column {}", table.column_name(*id))))
        };
        let positions = scan.columns.iter().map(position).collect::<SqlResult<Vec<usize>>>()?;
        let filter = scan.filter.as_ref().map(|filter| positional(filter, &plan.ids));
        let signature = format!("{:?}", (storage, &scan.columns, &filter));
        self.sources.insert(storage, table.clone());
        let read = Some(TableRead { table: table.clone(), positions, filter });
        Ok(Member { read, mappings: Vec::new(), signature, plan: plan.clone() })
    }

    fn join(&mut self, join: &Join, row: &[usize]) -> StepKind {
        assert!(join.equal.is_empty(), "only the search chooses the keys of a join");
        let is_read = |id: usize| join.condition.as_ref().is_some_and(|it| refers_to(it, |read| read == id));
        let key = |input: &Plan| {
            let ids = output_ids(input);
            (0..ids.len()).filter(|position| is_read(ids[*position])).collect::<Vec<usize>>()
        };
        self.sign(&(join.kind, join.condition.as_ref().map(|condition| positional(condition, row))));
        let keys = [key(&join.left), key(&join.right)];
        StepKind::Join(JoinStep { kind: join.kind, keys, condition: join.condition.clone() })
    }

    fn group(&mut self, keys: Vec<Expr>, folds: Vec<Fold>, is_global: bool) -> StepKind {
        let grouping = Grouping { number: self.groupings, keys, folds, is_global, is_joined: self.joins_above > 0 };
        self.groupings += 1;
        self.sign(&grouping);
        StepKind::Group(grouping)
    }

    fn fold(&mut self, call: &Aggregate, row: &[usize]) -> SqlResult<Fold> {
        if let Some(user) = &call.user {
            return Err(refuse(format_args!("the user-defined aggregate {}", user.name)));
        }
        let name = types::aggregates::by_kind(call.function).map_or("", |entry| entry.function.name);
        let kind = match name {
            "count" => FoldKind::Count,
            "sum" => FoldKind::Sum,
            "avg" => FoldKind::Average,
            "min" | "bool_and" | "every" => FoldKind::Min,
            "max" | "bool_or" => FoldKind::Max,
            _ => return Err(refuse(format_args!("the aggregate {name}"))),
        };
        let argument = call.args.first().map_or_else(|| boolean(true), |argument| positional(argument, row));
        if matches!(kind, FoldKind::Sum | FoldKind::Average) {
            match argument.ty().base() {
                SqlType::FLOAT4 | SqlType::FLOAT8 => self.float_sums += 1,
                SqlType::INT2 | SqlType::INT4 | SqlType::INT8 | SqlType::NUMERIC | SqlType::INTERVAL => {}
                other => return Err(refuse(format_args!("the aggregate {name} of type {other}"))),
            }
        }
        let filter = call.filter.as_ref().map(|filter| positional(filter, row));
        Ok(Fold { kind, argument, filter, is_distinct: call.distinct && !kind.is_extreme(), ty: call.ty })
    }

    /// Checks the expressions of a node, and notes the definitions that it uses.
    fn check_node(&mut self, plan: &Plan) -> SqlResult<()> {
        let (catalog, path, mut parts) = (self.catalog, self.path, Vec::new());
        plan.node.exprs(&mut |expr| expr.walk(&mut |part| parts.push(part)));
        for part in parts {
            require_immutable(part, Deparser::new(catalog, path))?;
            self.objects.extend(objects_of(catalog, path.database, part));
        }
        for ty in plan.fields.iter().map(|field| field.ty).filter(|ty| ty.has_parts()) {
            self.row_types.insert(format!("{ty:?}{:?}", PartTypes::of(ty, &catalog.definitions(path))));
        }
        Ok(())
    }

    /// Adds something on which the result depends to the signature. If another build prints it differently, the view is
    /// only computed once more.
    fn sign(&mut self, part: &dyn Debug) {
        self.signature += &format!("{part:?};");
    }
}

/// Whether each result row of a node follows from one row of a table or an input.
fn is_linear(node: &Node) -> bool {
    matches!(node, Node::Scan(_) | Node::Values { .. } | Node::Filter { .. } | Node::Project { .. } | Node::Append(_))
}

fn mapping_of(plan: &Plan) -> Option<Mapping> {
    match &plan.node {
        Node::Filter { input, condition } => Some(Mapping::Filter(positional(condition, &output_ids(input)))),
        Node::Project { input, exprs } => {
            let row = output_ids(input);
            Some(Mapping::Project(exprs.iter().map(|expr| positional(expr, &row)).collect()))
        }
        _ => None,
    }
}

fn output_ids(plan: &Plan) -> Vec<usize> {
    plan.outputs().iter().map(|column| column.id).collect()
}

/// `row` has the id of the column at each position.
fn positional(expr: &Expr, row: &[usize]) -> Expr {
    let mut expr = expr.clone();
    map_columns(&mut expr, &mut |id| row.iter().position(|it| *it == id).expect("a node reads only its inputs"));
    expr
}

/// A key from which no column can be removed. Earlier columns are preferred.
fn key_of(plan: &Plan) -> Option<Vec<usize>> {
    let ids = output_ids(plan);
    let is_key = |positions: &[usize]| is_unique_on(plan, &positions.iter().map(|position| ids[*position]).collect());
    let mut key: Vec<usize> = (0..ids.len()).collect();
    if !is_key(&key) {
        return None;
    }
    for position in (0..ids.len()).rev() {
        key.remove(position);
        if !is_key(&key) {
            key.insert(position, position);
        }
    }
    Some(key)
}
