//! The aliases of table scans: the table's name, with a number if it is read several times.

use std::collections::BTreeMap;

use catalog::ColumnId;

use crate::plan::{Node, Plan, deeper};

/// The inputs of a node. The exact plan of a LIMIT is shown only if it has run.
pub(super) fn shown_inputs<'p>(plan: &'p Plan, has_run: &dyn Fn(&Plan) -> bool) -> Vec<&'p Plan> {
    match &plan.node {
        Node::Limit { input, exact: Some(exact), .. } if !has_run(exact) => vec![&**input],
        node => node.inputs(),
    }
}

#[derive(Default)]
pub(super) struct Aliases {
    /// The number of relations of any kind.
    pub count: usize,
    /// By the address of the scan's column list, which is stable while the plan is borrowed.
    names: BTreeMap<*const ColumnId, String>,
    /// The aliases in use, each with the last number that was appended to it.
    taken: BTreeMap<String, usize>,
}

impl Aliases {
    pub fn gather(&mut self, plan: &Plan, has_run: &dyn Fn(&Plan) -> bool) {
        match &plan.node {
            Node::Scan(scan) => self.add(&scan.table.name, &scan.columns),
            Node::VirtualScan { table, columns, .. } => self.add(&table.name, columns),
            Node::FunctionScan { .. } | Node::CteScan { .. } => self.count += 1,
            _ => {}
        }
        shown_inputs(plan, has_run).into_iter().for_each(|input| deeper(|| self.gather(input, has_run)));
        if let Node::LookupJoin { scan, .. } = &plan.node {
            self.add(&scan.table.name, &scan.columns);
        }
    }

    fn add(&mut self, table: &str, columns: &[ColumnId]) {
        self.count += 1;
        let mut name = table.to_owned();
        while self.taken.contains_key(&name) {
            let number = self.taken.entry(table.to_owned()).or_default();
            *number += 1;
            name = format!("{table}_{number}");
        }
        self.taken.insert(name.clone(), 0);
        self.names.insert(columns.as_ptr(), name);
    }

    pub fn name<'s>(&'s self, table: &'s str, columns: &[ColumnId]) -> &'s str {
        // Empty lists have no address of their own.
        self.names.get(&columns.as_ptr()).filter(|_| !columns.is_empty()).map_or(table, String::as_str)
    }
}
