//! The columns, expressions and groups of them that one ANALYZE examines.

use catalog::{Catalog, ColumnDescriptor, ColumnId, StatisticsKind, StoredExpr, TableDescriptor};
use functions::Expr;
use functions::inverted::OperatorClass;
use planner::plan::write::inverted_classes;
use planner::statistics::{ColumnStatistics, TermStatistics, summarise};
use types::{Datum, SqlType};

/// The length of the lists without `SET STATISTICS`.
const DEFAULT_TARGET: usize = 100;

pub(super) struct Subjects {
    /// The columns, and then the expressions.
    pub values: Vec<Subject>,
    pub groups: Vec<Group>,
}

/// A column or an expression.
#[derive(Clone)]
pub(super) struct Subject {
    pub id: ColumnId,
    pub ty: SqlType,
    pub expression: Option<StoredExpr>,
    /// It is 0 for a column that is read only for an expression.
    pub target: usize,
    terms: Option<OperatorClass>,
}

pub(super) struct Group {
    /// Positions in [`Subjects::values`].
    pub members: Vec<usize>,
    pub kinds: Vec<StatisticsKind>,
    pub target: usize,
}

impl Subjects {
    /// Expressions and groups are included only if `columns` are all columns of the table.
    pub fn of(catalog: &Catalog, table: &TableDescriptor, columns: &[&ColumnDescriptor]) -> Subjects {
        let is_whole = columns.len() == table.row_columns().count();
        let objects = if is_whole { catalog.statistics_for(table) } else { Vec::new() };
        let of_indexes = table.indexes.iter().flat_map(|index| &index.expressions);
        let expressions = of_indexes.chain(objects.iter().flat_map(|object| &object.expressions));
        let read: Vec<ColumnId> = expressions.flat_map(StoredExpr::columns).collect();
        let all = columns.iter().map(|it| Subject::new(it.id, it.ty, target(it.statistics_target)));
        let values = all.filter(|it| it.target > 0 || read.contains(&it.id)).collect();
        let mut subjects = Subjects { values, groups: Vec::new() };
        for index in &table.indexes {
            let classes = inverted_classes(table, index);
            for (number, part) in index.columns.iter().enumerate() {
                let position = match index.expression(part).filter(|_| is_whole) {
                    Some(key) => subjects.add_expression(key, target(index.statistics_target(part))),
                    None => subjects.column(part.column),
                };
                if let Some(position) = position.filter(|_| classes.get(number) == Some(&OperatorClass::Trigram)) {
                    subjects.values[position].terms = Some(OperatorClass::Trigram);
                }
            }
        }
        for object in objects {
            let target = target(object.target);
            let mut members: Vec<_> = object.columns.iter().map(|id| subjects.column(*id)).collect();
            members.extend(object.expressions.iter().map(|key| subjects.add_expression(key, target)));
            let members = members.into_iter().collect::<Option<Vec<_>>>().filter(|it| it.len() > 1 && target > 0);
            subjects.groups.extend(members.map(|members| Group { members, kinds: object.kinds, target }));
        }
        subjects
    }

    pub fn target_max(&self) -> usize {
        self.values.iter().map(|it| it.target).chain(self.groups.iter().map(|it| it.target)).max().unwrap_or(0)
    }

    pub fn columns(&self) -> Vec<ColumnId> {
        self.values.iter().filter(|it| it.expression.is_none()).map(|it| it.id).collect()
    }

    fn column(&self, id: ColumnId) -> Option<usize> {
        self.values.iter().position(|it| it.id == id && it.target > 0)
    }

    /// Returns its position. ANALYZE runs no user-defined function, so an expression that calls one is left out.
    fn add_expression(&mut self, key: &StoredExpr, target: usize) -> Option<usize> {
        let mut runs_user_code = |part: &Expr| matches!(part, Expr::Routine { .. } | Expr::CheckDomain { .. });
        if target == 0 || key.to_expr().ok()?.any(&mut runs_user_code) {
            return None;
        }
        let known = self.values.iter().position(|it| it.expression.as_ref() == Some(key));
        let position = known.unwrap_or(self.values.len());
        if known.is_none() {
            let subject = Subject::new(ColumnId::of_expression(position), key.ty(), target);
            self.values.push(Subject { expression: Some(key.clone()), ..subject });
        }
        self.values[position].target = self.values[position].target.max(target);
        Some(position)
    }
}

impl Subject {
    fn new(id: ColumnId, ty: SqlType, target: usize) -> Subject {
        Subject { id, ty, expression: None, target, terms: TermStatistics::class_of(ty) }
    }

    pub fn summarise(self, sample: &[Datum], rows: f64) -> ColumnStatistics {
        let mut statistics = summarise(self.id, self.ty, sample, rows, self.target);
        statistics.terms = self.terms.map(|class| TermStatistics::of(class, self.ty, sample, self.target));
        statistics.expression = self.expression;
        statistics
    }
}

fn target(setting: Option<i32>) -> usize {
    setting.and_then(|target| usize::try_from(target).ok()).unwrap_or(DEFAULT_TARGET)
}
