//! Suggests orders for grouping. Any order of the keys makes groups adjacent, so those that indexes have are worth asking for.

use functions::{Expr, SortKey};

use super::access::Access;
use super::goal::{common_prefix, grouping_order, substituted};
use super::memo::{GroupId, GroupKind, Memo};
use crate::optimise::analysis::indexes::TableScan;
use crate::optimise::logical::Definitions;
use crate::plan::index::key_columns;
use crate::plan::{Node, deeper};

/// Each order is a further goal for the input.
const ORDERS_MAX: usize = 4;

/// Different orders of all `keys` over the group `input`. The first follows `preferred`. Joins are searched again for each
/// order, so their tables are considered only if the consumer `may_stop`.
pub fn grouping_orders(
    memo: &Memo,
    input: GroupId,
    keys: &[Expr],
    preferred: &[SortKey],
    may_stop: bool,
) -> Vec<Vec<SortKey>> {
    let mut finder = Finder { memo, keys, enters_joins: may_stop, orders: vec![grouping_order(keys, preferred)] };
    if keys.len() > 1 {
        finder.visit(input, keys);
    }
    finder.orders
}

struct Finder<'f> {
    memo: &'f Memo,
    keys: &'f [Expr],
    enters_joins: bool,
    orders: Vec<Vec<SortKey>>,
}

impl Finder<'_> {
    /// `translated` are the keys over the columns of this group.
    fn visit(&mut self, id: GroupId, translated: &[Expr]) {
        let memo = self.memo;
        let (group, plan) = (&memo.groups[id], &memo.nodes[id]);
        deeper(|| match (&group.kind, &plan.node) {
            (GroupKind::Table(accesses), Node::Scan(scan)) => {
                for access in &accesses.list {
                    self.add(TableScan { scan, ids: &plan.ids }, access, translated);
                }
            }
            (GroupKind::Joins(_), _) if self.enters_joins => {
                group.inputs.iter().for_each(|input| self.visit(*input, translated));
            }
            (_, Node::Project { exprs, .. }) => {
                let definitions = Definitions::new(&plan.ids, exprs);
                let below: Option<Vec<Expr>> = translated.iter().map(|key| substituted(key, &definitions)).collect();
                if let Some(below) = below {
                    self.visit(group.inputs[0], &below);
                }
            }
            (GroupKind::Alternatives, _) | (_, Node::Filter { .. } | Node::Barrier { .. } | Node::Apply(_)) => {
                self.visit(group.inputs[0], translated);
            }
            _ => {}
        });
    }

    fn add(&mut self, table: TableScan<'_>, access: &Access, translated: &[Expr]) {
        let Some(index) = table.scan.table.index(access.index) else { return };
        let (parts, mut leading) = (table.keys_of(index), Vec::new());
        for part in key_columns(&table.scan.table, index).into_iter().filter(|it| !access.fixed.contains(&it.column)) {
            let Some(position) = translated.iter().position(|key| parts.key_part(key) == Some(part.column)) else {
                break;
            };
            let expr = self.keys[position].clone();
            leading.push(SortKey { expr, descending: part.descending, nulls_first: part.nulls_first });
        }
        if self.orders.len() < ORDERS_MAX
            && self.orders.iter().all(|known| common_prefix(known, &leading) < leading.len())
        {
            self.orders.push(grouping_order(self.keys, &leading));
        }
    }
}
