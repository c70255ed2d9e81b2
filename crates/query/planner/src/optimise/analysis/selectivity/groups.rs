//! Estimates for columns that depend on each other, from the data of CREATE STATISTICS.
//!
//! The formulas are those of PostgreSQL's `src/backend/statistics/README`.

use catalog::ColumnId;
use functions::{Expr, Quantifier};
use types::SqlType;

use super::sources::ColumnOrigin;
use super::{Estimator, symbol};
use crate::optimise::analysis::sargs::{is_scan_constant, without_widening};
use crate::plan::Scan;
use crate::plan::expression::columns;
use crate::statistics::{GroupStatistics, Members};

/// An expression that is grouped by usually maps many values to one, as `date_trunc` does.
const COMPUTED_GROUPS_MAX: f64 = 1000.0;

/// A group of the table that one scan reads.
#[derive(Clone, Copy)]
struct ScannedGroup<'e> {
    scan: usize,
    group: &'e GroupStatistics,
}

/// The conditions that can be evaluated on the common combinations of a group.
struct Covered<'e> {
    group: &'e GroupStatistics,
    members: Members,
    /// Each with its position among all conditions.
    tests: Vec<(usize, Expr)>,
}

impl<'e> ScannedGroup<'e> {
    fn all_of(origin: &'e ColumnOrigin) -> impl Iterator<Item = ScannedGroup<'e>> {
        origin
            .table()
            .into_iter()
            .flat_map(|table| &table.groups)
            .map(move |group| ScannedGroup { scan: origin.scan, group })
    }

    fn position(self, origin: &ColumnOrigin) -> Option<usize> {
        let column = origin.column().filter(|_| origin.scan == self.scan)?;
        self.group.position(column.column).filter(|at| column.describes(self.group.members[*at].1))
    }
}

impl<'e> Estimator<'e> {
    /// The selectivity of a conjunction. The group that covers the most members goes first.
    pub(super) fn of_dependent(self, mut conditions: Vec<&Expr>) -> f64 {
        let mut groups: Vec<ScannedGroup<'e>> = Vec::new();
        for origin in conditions.iter().flat_map(|condition| self.origins(condition)).flatten() {
            if groups.iter().all(|known| known.scan != origin.scan) {
                groups.extend(ScannedGroup::all_of(origin).filter(|it| !it.group.common.is_empty()));
            }
        }
        let mut selectivity = 1.0;
        loop {
            let candidates = groups.iter().map(|group| self.covered_by(*group, &conditions));
            let best = candidates.max_by_key(|it| (it.members.count(), std::cmp::Reverse(it.group.members.len())));
            let Some(best) = best.filter(|it| it.members.count() > 1) else {
                return selectivity * self.by_dependencies(&conditions);
            };
            let covered: Vec<&Expr> = best.tests.iter().rev().map(|(at, _)| conditions.remove(*at)).collect();
            selectivity *= self.by_combinations(&best, &covered);
        }
    }

    fn covered_by(self, scanned: ScannedGroup<'e>, conditions: &[&Expr]) -> Covered<'e> {
        let mut covered = Covered { group: scanned.group, members: Members::default(), tests: Vec::new() };
        for (at, condition) in conditions.iter().enumerate() {
            let mut members = covered.members;
            let mut position =
                |origin: &ColumnOrigin| scanned.position(origin).inspect(|it| members = members.with(*it));
            if let Some(test) = self.over_kept_values(condition, &mut position) {
                covered.tests.push((at, test));
                covered.members = members;
            }
        }
        covered
    }

    fn by_combinations(self, covered: &Covered<'_>, conditions: &[&Expr]) -> f64 {
        let (mut matching, mut independent, mut unlisted) = (0.0_f64, 0.0_f64, 1.0_f64);
        for combination in &covered.group.common {
            unlisted -= combination.fraction;
            if covered.tests.iter().all(|(_, test)| self.holds(test, &combination.values)) {
                matching += combination.fraction;
                independent += combination.independent;
            }
        }
        let others = match matching > 0.0 {
            true => self.of_independent(conditions.iter().copied()) - independent,
            false => self.by_dependencies(conditions),
        };
        matching + others.min(unlisted).max(0.0)
    }

    fn by_dependencies(self, conditions: &[&Expr]) -> f64 {
        let (mut equalities, mut others) = (Vec::new(), Vec::new());
        for &condition in conditions {
            let origin = fixed_by(condition).and_then(|fixed| self.sources.of_expr(fixed));
            match origin.and_then(|origin| Some((origin.scan, origin.table()?, origin.column()?.column))) {
                Some((scan, table, column)) => equalities.push((scan, table, (column, self.of_term(condition)))),
                None => others.push(condition),
            }
        }
        equalities.sort_by_key(|(scan, ..)| *scan);
        let by_scan = equalities.chunk_by(|a, b| a.0 == b.0);
        let of_scans = by_scan.map(|own| combine(&own[0].1.groups, own.iter().map(|it| it.2).collect()));
        of_scans.product::<f64>() * self.of_independent(others)
    }

    /// The number of different combinations of `keys` in their tables; `None` if that of a column is not known.
    pub fn distinct_groups(self, keys: &[Expr]) -> Option<f64> {
        let (mut origins, mut count): (Vec<&ColumnOrigin>, f64) = (Vec::new(), 1.0);
        for key in keys {
            // A cast that narrows a column, as to a date, merges its values.
            match self.sources.of_exactly(key).or_else(|| self.sources.of_exactly(without_widening(key))) {
                Some(origin) => origins.push(origin),
                None => {
                    let values: Option<f64> = self.origins(key).into_iter().map(|it| Some(it?.distinct)).product();
                    count *= values?.min(COMPUTED_GROUPS_MAX);
                }
            }
        }
        loop {
            let counted = origins.iter().copied().flat_map(ScannedGroup::all_of).filter_map(|scanned| {
                let members =
                    origins.iter().filter_map(|it| scanned.position(it)).fold(Members::default(), Members::with);
                scanned.group.distinct.iter().find(|(set, _)| *set == members).map(|known| (scanned, *known))
            });
            let Some((scanned, (_, combinations))) = counted.max_by_key(|(_, (members, _))| members.count()) else {
                // The columns of one table have no more combinations than it has rows.
                origins.sort_by_key(|origin| origin.scan);
                let of_table =
                    |own: &[&ColumnOrigin]| own.iter().map(|it| it.distinct).product::<f64>().min(own[0].table_rows);
                return Some(count * origins.chunk_by(|a, b| a.scan == b.scan).map(of_table).product::<f64>());
            };
            count *= combinations;
            origins.retain(|origin| scanned.position(origin).is_none());
        }
    }

    /// One for each column that an expression reads.
    pub(super) fn origins(self, expr: &Expr) -> Vec<Option<&'e ColumnOrigin>> {
        let mut origins = Vec::new();
        columns(expr, &mut |index| {
            origins.push(self.sources.of_exactly(&Expr::Column { index, ty: SqlType::UNKNOWN }))
        });
        origins
    }
}

/// The fraction of a table that satisfies an equality on each of these columns, given the fraction of each alone. The ids
/// are those of the columns' statistics.
pub fn of_dependent_columns(scan: &Scan, fractions: &[(ColumnId, f64)]) -> f64 {
    match scan.statistics.as_ref().filter(|table| !table.groups.is_empty()) {
        Some(table) => combine(&table.groups, fractions.to_vec()),
        None => fractions.iter().map(|(_, fraction)| fraction).product(),
    }
}

/// Applies the strongest dependency, after combining all columns but the one that it determines.
fn combine(groups: &[GroupStatistics], mut fractions: Vec<(ColumnId, f64)>) -> f64 {
    let mut strongest: Option<(f64, usize, f64)> = None;
    for group in groups {
        let find = |member: usize| fractions.iter().position(|(id, _)| *id == group.members[member].0);
        let given = (0..group.members.len()).filter(|it| find(*it).is_some()).fold(Members::default(), Members::with);
        for dependency in group.dependencies.iter().filter(|it| given.includes(it.from)) {
            if let Some(to) = find(dependency.to).filter(|_| strongest.is_none_or(|it| it.0 < dependency.degree)) {
                let determining = dependency.from.positions().filter_map(find).map(|at| fractions[at].1).product();
                strongest = Some((dependency.degree, to, determining));
            }
        }
    }
    let Some((degree, to, determining)) = strongest else {
        return fractions.iter().map(|(_, fraction)| fraction).product();
    };
    let (column, own) = fractions[to];
    fractions.retain(|(id, _)| *id != column);
    let implied = if own < determining { own / determining } else { 1.0 };
    combine(groups, fractions) * (degree * implied + (1.0 - degree) * own)
}

/// The expression that a condition equates with one value or with a list of them.
fn fixed_by(condition: &Expr) -> Option<&Expr> {
    match condition {
        Expr::Call { function, args, .. } if symbol(*function)? == "=" => {
            args.get(usize::from(args.iter().position(is_scan_constant)? == 0))
        }
        Expr::InList { left, list, negated: false, .. } if list.iter().all(is_scan_constant) => Some(left),
        Expr::AnyAll { left, array, operator, quantifier: Quantifier::Any } if symbol(*operator)? == "=" => {
            is_scan_constant(array).then_some(&**left)
        }
        Expr::Not(arg) => Some(arg),
        Expr::Column { .. } => Some(condition),
        _ => None,
    }
}
