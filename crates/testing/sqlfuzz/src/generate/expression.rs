//! Constants, parameters and scalar expressions.

use super::scope::{Field, Scope};
use super::types::Family::{self, Array, Boolean, Enum, Float, Integer, Json, Numeric, Range, Text, Time};
use super::types::holds;
use super::{ARRAY_SUBSCRIPT_ERROR, DIVISION_BY_ZERO, Generator, OUT_OF_RANGE};
use crate::sql::{Sql, sql};
use crate::statement::{Kind, Parameter, Statement};

/// A template, the families of its operands, and the errors that it may raise.
type Operation = (&'static str, &'static [Family], &'static [&'static str]);

/// Numbers become text only after rounding, because equal numbers may print differently.
fn operations(result: Family) -> &'static [Operation] {
    match result {
        Integer => &[
            ("({} % 3)", &[Integer], &[]),
            ("({} / 2)", &[Integer], &[]),
            ("({} % 5 + {} % 5)", &[Integer, Integer], &[]),
            ("({} % nullif({}, 0))", &[Integer, Integer], &[]),
            ("clamp({})", &[Integer], &[]),
            ("({} & {})", &[Integer, Integer], &[]),
            ("{}::int8", &[Integer], &[]),
            ("{}::int4", &[Boolean], &[]),
            ("length({})", &[Text], &[]),
            ("strpos({}, {})", &[Text, Text], &[]),
            ("cardinality({})", &[Array], &[]),
            ("({})[1]", &[Array], &[]),
            ("lower({})", &[Range], &[]),
            ("num_nulls({}, {})", &[Integer, Text], &[]),
            ("({} + {})", &[Integer, Integer], &[OUT_OF_RANGE]),
            ("({} - {})", &[Integer, Integer], &[OUT_OF_RANGE]),
            ("({} * {})", &[Integer, Integer], &[OUT_OF_RANGE]),
            ("({} / {})", &[Integer, Integer], &[OUT_OF_RANGE, DIVISION_BY_ZERO]),
            ("(- {})", &[Integer], &[OUT_OF_RANGE]),
            ("abs({})", &[Integer], &[OUT_OF_RANGE]),
            ("{}::int2", &[Integer], &[OUT_OF_RANGE]),
            ("{}::int4", &[Numeric], &[OUT_OF_RANGE]),
            ("{}::int8", &[Float], &[OUT_OF_RANGE]),
        ],
        Numeric => &[
            ("({} + {})", &[Numeric, Numeric], &[]),
            ("({} - {})", &[Numeric, Integer], &[]),
            ("({} * {})", &[Numeric, Numeric], &[]),
            ("round({} / nullif({}, 0), 3)", &[Numeric, Numeric], &[]),
            ("round({}, 1)", &[Numeric], &[]),
            ("floor({})", &[Numeric], &[]),
            ("abs({})", &[Numeric], &[]),
            ("{}::numeric", &[Integer], &[]),
            ("{}::numeric", &[Float], &[]),
            ("extract(year FROM {})", &[Time], &[]),
            ("{}::numeric(5,0)", &[Numeric], &[OUT_OF_RANGE]),
            ("{}::numeric(4,1)", &[Numeric], &[OUT_OF_RANGE]),
            ("({} % {})", &[Numeric, Numeric], &[DIVISION_BY_ZERO]),
        ],
        Float => &[
            ("{}::float8", &[Integer], &[]),
            ("{}::float4", &[Integer], &[]),
            ("{}::float8", &[Numeric], &[]),
            ("(- {})", &[Float], &[]),
            ("round({})", &[Float], &[]),
            ("{}::float4", &[Float], &[OUT_OF_RANGE]),
            ("({} + {})", &[Float, Numeric], &[OUT_OF_RANGE]),
            ("({} * {})", &[Float, Float], &[OUT_OF_RANGE]),
        ],
        Text => &[
            ("({} || {})", &[Text, Text], &[]),
            ("same({}::text)", &[Text], &[]),
            ("lower({})", &[Text], &[]),
            ("upper({})", &[Text], &[]),
            ("left({}, 1)", &[Text], &[]),
            ("substr({}, 2)", &[Text], &[]),
            ("btrim({})", &[Text], &[]),
            ("replace({}, {}, 'b')", &[Text, Text], &[]),
            ("concat({}::text, {})", &[Text, Integer], &[]),
            ("{}::text", &[Text], &[]),
            ("{}::varchar(1)", &[Text], &[]),
            ("{}::char(2)", &[Text], &[]),
            ("{}::text", &[Integer], &[]),
            ("{}::text", &[Array], &[]),
            ("{}::text", &[Enum], &[]),
            ("({} ->> 'a')", &[Json], &[]),
            ("({}::text COLLATE \"und-x-icu\")", &[Text], &[]),
            ("round({}, 1)::text", &[Numeric], &[]),
        ],
        Time => &[
            ("{}::date", &[Time], &[]),
            ("{}::timestamp", &[Time], &[]),
            ("{}::timestamp(0)", &[Time], &[]),
            ("{}::timestamptz", &[Time], &[]),
            ("({}::date + 1)", &[Time], &[]),
            ("({} + interval '1 day')", &[Time], &[]),
            ("date_trunc('month', {})", &[Time], &[]),
        ],
        Array => &[
            ("ARRAY[({} % 9)::int4, 1]", &[Integer], &[]),
            ("({})[2:3]", &[Array], &[]),
            ("({} || {})", &[Array, Array], &[ARRAY_SUBSCRIPT_ERROR]),
        ],
        Enum => &[("same({})", &[Enum], &[]), ("enum_last({})", &[Enum], &[])],
        Range => &[
            ("({} * {})", &[Range, Range], &[]),
            ("range_merge({}, {})", &[Range, Range], &[]),
            ("int4range(({} % 5)::int4, 5)", &[Integer], &[]),
        ],
        Json => &[("({} -> 'b')", &[Json], &[]), ("({} || {})", &[Json, Json], &[]), ("to_jsonb({})", &[Array], &[])],
        Boolean => &[
            ("({} @> {})", &[Array, Array], &[]),
            ("({} && {})", &[Array, Array], &[]),
            ("starts_with({}, {})", &[Text, Text], &[]),
            ("({} LIKE {})", &[Text, Text], &[]),
            ("({} IS TRUE)", &[Boolean], &[]),
            ("({} IS NOT TRUE)", &[Boolean], &[]),
            ("({} IS NOT FALSE)", &[Boolean], &[]),
            ("({} IS UNKNOWN)", &[Boolean], &[]),
            ("(NOT {})", &[Boolean], &[]),
        ],
    }
}

impl Generator<'_> {
    /// One operation on constants. No plan can avoid its errors, so they are compared strictly.
    pub(super) fn scalar_statement(mut self) -> Statement {
        let family = Family::random(self.random);
        let (template, operands, _) = self.random.pick(operations(family));
        let operands = operands.iter().map(|family| self.constant(*family)).collect();
        self.finish(Kind::Query, sql!("SELECT {}", Sql::template(template, operands)))
    }

    /// A literal or a parameter of some type of the family.
    pub(super) fn constant(&mut self, family: Family) -> Sql {
        let value = (!self.random.percent(6)).then(|| family.value(self.random));
        let types = if family == Integer { family.types() } else { family.wide_types() };
        let type_name = self.random.choose_where(types, |name| value.is_none_or(|value| holds(name, value)));
        let type_name = type_name.unwrap_or(family.wide_types()[0]);
        let quoted = value.map_or("NULL".to_owned(), |value| format!("'{value}'"));
        let plain = |value: &&str| value.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let literal = match (family, value) {
            (Boolean, Some(value)) => Sql::from(value),
            (Integer | Numeric, Some(value)) if plain(&value) && self.random.percent(85) => Sql::from(value),
            (Text, Some(_)) if self.random.percent(85) => Sql::from(&quoted),
            _ => sql!("{}::{}", &quoted, type_name),
        };
        self.or_parameter(literal, type_name, quoted)
    }

    /// `literal`, or in a prepared statement often a parameter with the same value.
    pub(super) fn or_parameter(&mut self, literal: Sql, type_name: &'static str, value: String) -> Sql {
        match &mut self.parameters {
            Some(parameters) if self.random.percent(60) => {
                parameters.push(Parameter { type_name, value });
                sql!("${}", parameters.len()).or_simpler(self.tag(), vec![literal])
            }
            _ => literal,
        }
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
