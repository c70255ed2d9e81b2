//! Scalar expressions.

use super::Generator;
use super::operations::operations;
use super::scope::{Field, Scope};
use super::types::Family::{self, Boolean, Integer};
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Statement};

impl Generator<'_> {
    /// One operation on constants. No plan can avoid its errors, so they are compared strictly.
    pub(super) fn scalar_statement(mut self) -> Statement {
        let family = Family::random(self.random);
        let (template, operands, _) = self.random.pick(operations(family));
        let operands = operands.iter().map(|family| self.constant(*family)).collect();
        let binary = self.random.percent(50);
        Statement { binary, ..self.finish(Kind::Query, sql!("SELECT {}", Sql::template(template, operands))) }
    }

    pub(super) fn field(&mut self, scope: &Scope, family: Family) -> Option<Field> {
        let (first, second) =
            if self.random.percent(25) { (&scope.outer, &scope.local) } else { (&scope.local, &scope.outer) };
        let wanted = |field: &Field| field.family == family;
        self.random.choose_where(first, wanted).or_else(|| self.random.choose_where(second, wanted))
    }

    /// A family of which the scope probably has a field.
    pub(super) fn family_in(&mut self, scope: &Scope) -> Family {
        match self.random.choose(&scope.local) {
            Some(field) if self.random.percent(90) => field.family,
            _ => Family::random(self.random),
        }
    }

    pub(super) fn expression(&mut self, scope: &Scope, family: Family, depth: usize) -> Sql {
        let mut simpler = vec![sql!("NULL::{}", family.types()[0])];
        let expression = if depth == 0 || self.random.percent(55) {
            match self.field(scope, family) {
                Some(field) if self.random.percent(88) => field.sql,
                _ => return self.constant(family),
            }
        } else {
            simpler.push(sql!("'{}'::{}", family.common_values()[1], family.types()[0]));
            match self.random.below(10) {
                0..4 if family == Boolean => self.predicate(scope, depth - 1),
                0..6 => self.operation(scope, family, depth - 1, &mut simpler),
                6 if self.scans > 0 => self.scalar_subquery(scope, family, depth - 1),
                _ => self.conditional(scope, family, depth - 1, &mut simpler),
            }
        };
        expression.or_simpler(self.tag(), simpler)
    }

    /// An operator, function or cast. Operands that could replace it are added to `simpler`.
    pub(super) fn operation(&mut self, scope: &Scope, family: Family, depth: usize, simpler: &mut Vec<Sql>) -> Sql {
        let fallible = self.fallible;
        let allowed: Vec<_> = operations(family).iter().filter(|(.., errors)| fallible || errors.is_empty()).collect();
        let (template, families, errors) = *self.random.pick(&allowed);
        self.latitude.plan_dependent_errors.extend(errors);
        let operands: Vec<Sql> = families.iter().map(|operand| self.expression(scope, *operand, depth)).collect();
        simpler.extend(operands.iter().zip(families).filter(|(_, of)| **of == family).map(|(sql, _)| sql.clone()));
        Sql::template(template, operands)
    }

    fn conditional(&mut self, scope: &Scope, family: Family, depth: usize, simpler: &mut Vec<Sql>) -> Sql {
        let (first, second) = (self.expression(scope, family, depth), self.expression(scope, family, depth));
        simpler.extend([first.clone(), second.clone()]);
        match self.random.below(8) {
            0 | 1 => sql!("coalesce({}, {})", first, second),
            2 => sql!("nullif({}, {})", first, second),
            3 => sql!("{}({}, {})", self.random.pick(&["greatest", "least"]), first, second),
            4 => {
                let (operand, value) = (self.expression(scope, Integer, depth), self.constant(Integer));
                sql!("CASE {} WHEN {} THEN {} ELSE {} END", operand, value, first, second)
            }
            // CASE must protect the division, whatever the plan.
            5 if family == Integer
                && let Some(divisor) = self.random.choose_where(&scope.local, |field| field.family == Integer) =>
            {
                sql!("CASE WHEN {} <> 0 THEN 12 / {} ELSE {} END", &divisor.sql, &divisor.sql, first)
            }
            _ => {
                let otherwise = self.maybe(70, |_| sql!(" ELSE {}", second));
                sql!("CASE WHEN {} THEN {}{} END", self.predicate(scope, depth), first, otherwise)
            }
        }
    }
}
