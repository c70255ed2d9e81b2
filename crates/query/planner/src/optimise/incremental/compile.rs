//! Turns each node of a query's normal form into an operator of a circuit, or refuses it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use catalog::{Catalog, ColumnId, Deparser, ObjectId, SearchPath, Table};
use functions::{Aggregate, Expr};
use keyspace::TableId;
use sqlstate::SqlResult;
use types::{PartTypes, SqlType, Volatility};

use super::circuit::{Circuit, Fold, Grouping, JoinStep, Mapping, Member, Step, StepKind, SubqueryLink, TableRead};
use super::constancy::{is_constant, is_constant_function, names_object, types_within};
use super::definitions::{UsedDefinitions, objects_of};
use super::folds::{depends_on_order, fold_kind, is_folded, queries_inputs};
use super::normal_form::normalise;
use super::refusal::{refuse, refuse_mutable, require_supported};
use crate::optimise::analysis::slots::{bound_by, fill_slots, has_slot, refers_to_slots};
use crate::optimise::analysis::uniqueness::is_unique_on;
use crate::optimise::hints::Hints;
use crate::optimise::logical::{Column, PassContext, refers_to};
use crate::optimise::partitions::Partitions;
use crate::optimise::rewrites::without_correlation;
use crate::plan::expression::{boolean, conjunction, map_columns};
use crate::plan::{Apply, Callee, Join, Node, Plan, Scan, deeper};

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
            cx,
            catalog,
            path,
            sources,
            signature,
            member_signatures,
            objects,
            row_types,
            groupings: 0,
            is_approximate: false,
            is_queried: false,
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
            is_approximate: compiler.is_approximate,
            row_types: compiler.row_types,
            definitions,
            slots: compiler.cx.slots,
            free_column: compiler.cx.columns,
        })
    }

    /// Whether its functions are the same in `catalog`. A call runs the present definition, whatever timestamp is read.
    pub fn has_functions_of(&self, catalog: &Catalog) -> bool {
        self.definitions.are_those_of(catalog)
    }
}

struct Compiler<'a, 'c> {
    cx: &'a mut PassContext<'c>,
    catalog: &'a Catalog,
    path: &'a SearchPath,
    sources: BTreeMap<TableId, Table>,
    signature: String,
    member_signatures: String,
    /// The definitions of these, and the row types in use, are a part of the signature.
    objects: Vec<ObjectId>,
    row_types: BTreeSet<String>,
    groupings: u64,
    is_approximate: bool,
    /// An operator above the present node computes its rows by queries.
    is_queried: bool,
}

impl Compiler<'_, '_> {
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
        if let Node::Sort { input, limit: None, .. } = &plan.node {
            // Only the queries of an operator above show the order.
            self.sign_node(plan)?;
            return deeper(|| self.step(input, depth + 1));
        }
        let mut kind = self.kind_of(plan)?;
        let (is_queried, mut inputs) = (self.is_queried, Vec::new());
        self.is_queried |= queries_inputs(&plan.node, is_queried);
        if let (Node::Apply(apply), StepKind::PerRow(links)) = (&plan.node, &mut kind) {
            inputs.push(deeper(|| self.step(&apply.outer, depth + 1))?);
            let mut parts = Vec::new();
            self.find_parts(&apply.inner, &bound_by(apply), &mut parts)?;
            for (part, conditions) in parts {
                inputs.push(deeper(|| self.step(&part, depth + 1))?);
                links.push(self.link(apply, &part, conditions));
            }
        } else {
            for input in plan.node.inputs() {
                inputs.push(deeper(|| self.step(input, depth + 1))?);
            }
        }
        self.is_queried = is_queried;
        self.sign(&inputs.len());
        Ok(Step { kind, inputs, types, plan: plan.clone() })
    }

    fn kind_of(&mut self, plan: &Plan) -> SqlResult<StepKind> {
        let row: Vec<usize> = plan.node.inputs().into_iter().flat_map(output_ids).collect();
        let over_input = |expr: &Expr| positional(expr, &row);
        let kind = match (&plan.node, mapping_of(plan)) {
            (_, Some(mapping)) => {
                self.sign(&mapping);
                StepKind::Map(mapping)
            }
            (Node::Append(_), _) => StepKind::Union,
            (Node::Join(join), _) => self.join(join, &row),
            (Node::Aggregate { keys, aggregates, .. }, _) if is_folded(&plan.node, self.is_queried) => {
                let folds = aggregates.iter().map(|call| self.fold(call, &row)).collect();
                self.group(keys.iter().map(over_input).collect(), folds, keys.is_empty())
            }
            (Node::Distinct { input, on: None, .. }, _) => {
                let keys = input.outputs().into_iter().map(|column| over_input(&column.expr())).collect();
                self.group(keys, Vec::new(), false)
            }
            (Node::Apply(_) | Node::ProjectSet { .. }, _) => {
                return self.sign_node(plan).map(|()| StepKind::PerRow(Vec::new()));
            }
            _ => return self.sign_node(plan).map(|()| StepKind::PerGroup),
        };
        self.check_node(plan).map(|()| kind)
    }

    /// Collects the parts of a subquery that read tables and none of its parameter `slots`, each with the conditions on the slots
    /// that select its rows. The result of the subquery follows from the selected rows.
    fn find_parts(&mut self, plan: &Plan, slots: &[usize], parts: &mut Vec<(Plan, Vec<Expr>)>) -> SqlResult<()> {
        self.cx.check_cancelled()?;
        if plan.nodes().any(|node| node.scan().is_some()) {
            let is_stateless = plan.nodes().all(|node| is_linear(node) || matches!(node, Node::Join(_)));
            let part = match refers_to_slots(plan, slots) {
                true if is_stateless => without_correlation(plan, slots, self.cx),
                true => None,
                false => Some((plan.clone(), Vec::new())),
            };
            if let Some((part, conditions)) = part {
                let row = output_ids(&part);
                for condition in &conditions {
                    self.check_expr(condition)?;
                    self.sign(&positional(condition, &row));
                }
                parts.push((part, conditions));
                return Ok(());
            }
        }
        self.sign_node(plan)?;
        for input in plan.node.inputs() {
            let (first, nested) =
                (parts.len(), if let Node::Apply(it) = &plan.node { bound_by(it) } else { Vec::new() });
            deeper(|| self.find_parts(input, &[slots, &nested[..]].concat(), parts))?;
            // The slots of a nested subquery have no values for the outer row.
            parts[first..].iter_mut().for_each(|(_, conditions)| conditions.retain(|it| !has_slot(it, &nested)));
        }
        Ok(())
    }

    fn link(&mut self, apply: &Apply, part: &Plan, conditions: Vec<Expr>) -> SubqueryLink {
        let (outputs, mut condition) = (part.outputs(), conjunction(conditions));
        let is_read = |id: usize| condition.as_ref().is_some_and(|it| refers_to(it, |read| read == id));
        let keys: Vec<usize> = (0..outputs.len()).filter(|position| is_read(outputs[*position].id)).collect();
        // The list stands beside the subquery, so it needs other ids.
        let columns: Vec<Column<'_>> =
            keys.iter().map(|position| Column { id: self.cx.new_column(), ..outputs[*position] }).collect();
        if let Some(condition) = &mut condition {
            let number = |id: usize| keys.iter().position(|position| outputs[*position].id == id);
            map_columns(condition, &mut |id| columns[number(id).expect("the condition reads the keys")].id);
            fill_slots(condition, &apply.bindings);
        }
        SubqueryLink { keys, list: Plan::defining(Node::Values { rows: Vec::new() }, columns), condition }
    }

    /// The members of a plan whose nodes are all linear.
    fn members(&mut self, plan: &Plan) -> SqlResult<Vec<Member>> {
        self.check_node(plan)?;
        let constant = |signature| Member { read: None, mappings: Vec::new(), signature, plan: plan.clone() };
        let mut members = match &plan.node {
            Node::Scan(scan) => vec![self.table_member(scan, plan)?],
            Node::Values { rows } => vec![constant(format!("{rows:?}"))],
            Node::FunctionScan { .. } => vec![constant(format!("{:?}", plan.node))],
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
        let grouping = Grouping { number: self.groupings, keys, folds, is_global, is_joined: self.is_queried };
        self.groupings += 1;
        self.sign(&grouping);
        StepKind::Group(grouping)
    }

    fn fold(&mut self, call: &Aggregate, row: &[usize]) -> Fold {
        let kind = fold_kind(call, self.is_queried).expect("the aggregation is folded");
        self.is_approximate |= depends_on_order(call);
        let argument = call.args.first().map_or_else(|| boolean(true), |argument| positional(argument, row));
        let filter = call.filter.as_ref().map(|filter| positional(filter, row));
        Fold { kind, argument, filter, is_distinct: call.distinct && !kind.is_extreme(), ty: call.ty }
    }

    /// Checks a node that only queries compute, and adds it to the signature.
    fn sign_node(&mut self, plan: &Plan) -> SqlResult<()> {
        require_supported(&plan.node)?;
        self.check_node(plan)?;
        let (mut node, row) =
            (plan.node.clone(), plan.node.inputs().into_iter().flat_map(output_ids).collect::<Vec<usize>>());
        node.inputs_mut().into_iter().for_each(|input| *input = Plan::one_row());
        if let Node::Append(append) = &mut node {
            append.partitioning = None;
        }
        node.exprs_mut(&mut |expr| *expr = positional(expr, &row));
        self.sign(&node);
        Ok(())
    }

    /// Checks the expressions of a node, and notes the definitions that it uses.
    fn check_node(&mut self, plan: &Plan) -> SqlResult<()> {
        let mut exprs = Vec::new();
        plan.node.exprs(&mut |expr| exprs.push(expr));
        for call in plan.node.aggregates() {
            if let Some(user) = &call.user {
                exprs.extend([&user.initial, &user.transition].into_iter().chain(&user.inverse).chain(&user.finish));
            }
        }
        for expr in &exprs {
            self.check_expr(expr)?;
        }
        for call in plan.node.set_calls() {
            let is_constant = match &call.function {
                Callee::Builtin(function) => is_constant_function(*function),
                Callee::Routine(routine) => {
                    self.objects.push(ObjectId::Routine(routine.oid));
                    routine.volatility == Volatility::Immutable
                }
            };
            if !is_constant || !self.follows_types(call.args.iter().map(Expr::ty).chain(call.columns.clone()).collect())
            {
                return Err(refuse(format_args!("the function {}, which is not immutable", call.function.name())));
            }
        }
        // The JSON aggregates print their arguments.
        if plan.node.aggregates().any(|call| matches!(call.ty.base(), SqlType::JSON | SqlType::JSONB))
            && !self.follows_types(exprs.iter().map(|expr| expr.ty()).collect())
        {
            return Err(refuse("a JSON aggregate of the names of objects"));
        }
        let definitions = self.catalog.definitions(self.path);
        for ty in plan.fields.iter().map(|field| field.ty).filter(|ty| ty.has_parts()) {
            self.row_types.insert(format!("{ty:?}{:?}", PartTypes::of(ty, &definitions)));
        }
        Ok(())
    }

    fn check_expr(&mut self, expr: &Expr) -> SqlResult<()> {
        let (catalog, path, mut parts) = (self.catalog, self.path, Vec::new());
        expr.walk(&mut |part| parts.push(part));
        for part in parts {
            if part.own_volatility() != Volatility::Immutable {
                let operands = part.children().into_iter().chain([part]).map(Expr::ty);
                if !is_constant(part) || !self.follows_types(operands.collect()) {
                    return Err(refuse_mutable(part, Deparser::new(catalog, path)));
                }
            }
            self.objects.extend(objects_of(catalog, path.database, part));
        }
        Ok(())
    }

    /// Notes the definitions that decide the text form of these types, such as enum labels. False if that is not enough.
    fn follows_types(&mut self, types: Vec<SqlType>) -> bool {
        let types = types_within(types, &self.catalog.definitions(self.path));
        self.objects.extend(types.iter().filter_map(|ty| ObjectId::of_type(ty.oid)));
        !types.into_iter().any(names_object)
    }

    /// Adds something on which the result depends to the signature. If another build prints it differently, the view is
    /// only computed once more.
    fn sign(&mut self, part: &dyn Debug) {
        self.signature += &format!("{part:?};");
    }
}

/// Whether each result row of a node is constant, or follows from one row of a table or an input.
fn is_linear(node: &Node) -> bool {
    matches!(node, Node::Values { .. } | Node::FunctionScan { .. })
        || matches!(node, Node::Scan(_) | Node::Filter { .. } | Node::Project { .. } | Node::Append(_))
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
