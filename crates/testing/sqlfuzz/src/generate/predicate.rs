//! Conditions, with a bias towards the forms that an optimiser rewrites or serves from an index.

use super::query::Ordering;
use super::scope::{Field, Scope};
use super::types::Family;
use super::{CARDINALITY_VIOLATION, Generator};
use crate::sql::{Sql, sql};

const COMPARISONS: &[&str] = &["=", "=", "=", "<", "<=", ">", ">=", "<>"];
const PATTERNS: &[&str] =
    &["a%", "ab%", "a", "a_", "%b%", "%", "", "a\\%", "a\\%%", "a %", "é%", "a\u{10FFFF}%", "_b%", "%abc%"];
const REGEXES: &[&str] = &["^a", "^ab?", "^a|b$", "a(bc)+", "^(ab|a b)$", "[aA]bc", "^é"];
const CASELESS_PATTERNS: &[&str] = &["x%", "X%", "xY", "%y", "X_"];
const SEARCHES: &[&str] = &[
    "cat",
    "fat & cat",
    "cat | rat",
    "!cat",
    "fat & !rat",
    "fat <-> cat",
    "!fat <-> cat",
    "cat:*",
    "cat:A",
    "!rat:B",
    "a:*",
];

/// The operators that a GIN or GiST index can serve.
fn containment_operators(family: Family) -> &'static [&'static str] {
    match family {
        Family::Array => &["@>", "<@", "&&"],
        Family::Range => &["@>", "<@", "&&", "-|-", "<<"],
        Family::Json => &["@>", "@>", "<@"],
        _ => &[],
    }
}

impl Generator<'_> {
    pub(super) fn predicate(&mut self, scope: &Scope, depth: usize) -> Sql {
        let mut simpler = vec![sql!("true"), sql!("false")];
        let predicate = match self.random.below(20) {
            0..5 if depth > 0 => {
                let (left, right) = (self.predicate(scope, depth - 1), self.predicate(scope, depth - 1));
                simpler.extend([left.clone(), right.clone()]);
                match self.random.below(9) {
                    0..4 => sql!("({} AND {})", left, right),
                    4..7 => sql!("({} OR {})", left, right),
                    7 => sql!("(NOT ({} OR {}))", left, right),
                    _ => sql!("(({} AND {}) OR ({} AND {}))", &left, right, self.predicate(scope, 0), &left),
                }
            }
            5..9 if depth > 0 && self.scans > 0 => self.subquery_predicate(scope, depth - 1),
            9 if depth > 0 => self.operation(scope, Family::Boolean, depth, &mut simpler),
            10 => self.row_predicate(scope),
            _ => {
                let family = self.family_in(scope);
                let operand = self.expression(scope, family, depth.min(1));
                self.test(scope, &Field::computed(operand, family), depth)
            }
        };
        predicate.or_simpler(self.tag(), simpler)
    }

    fn comparison(&mut self) -> &'static str {
        self.random.pick(COMPARISONS)
    }

    fn negation(&mut self) -> &'static str {
        self.random.pick(&["", "", "NOT "])
    }

    fn quantifier(&mut self) -> Sql {
        match self.random.below(4) {
            0 => sql!("= ANY"),
            1 => sql!("<> ALL"),
            _ => sql!("{} {}", self.comparison(), self.random.pick(&["ANY", "ALL"])),
        }
    }

    /// A value to compare with one of `family`.
    fn comparand(&mut self, scope: &Scope, family: Family, depth: usize) -> Sql {
        let family = family.neighbour(self.random);
        match self.random.below(10) {
            0..3 if !family.is_number() && family != Family::Record => self.untyped_literal(family),
            0..6 => self.constant(family),
            6 if depth > 0 && self.scans > 0 => self.scalar_subquery(scope, family, depth - 1),
            _ => self.expression(scope, family, depth),
        }
    }

    /// A condition on `operand`.
    pub(super) fn test(&mut self, scope: &Scope, operand: &Field, depth: usize) -> Sql {
        let (left, family) = (&operand.sql, operand.family);
        match self.random.below(20) {
            0 | 1 => sql!("({} IS {}NULL)", left, self.negation()),
            2 => sql!("({} IS {}DISTINCT FROM {})", left, self.negation(), self.comparand(scope, family, depth)),
            3 | 4 => {
                let (low, high) = (self.comparand(scope, family, 0), self.comparand(scope, family, 0));
                sql!(
                    "({} {}BETWEEN {}{} AND {})",
                    left,
                    self.negation(),
                    self.maybe(15, |_| sql!("SYMMETRIC ")),
                    low,
                    high
                )
            }
            5 | 6 => {
                let most = self.random.pick(&[3, 3, 12]);
                sql!(
                    "({} {}IN ({}))",
                    left,
                    self.negation(),
                    self.list(1, most, |this| this.comparand(scope, family, 0))
                )
            }
            7..10 if family != Family::Array => {
                sql!("({} {} ({}))", left, self.quantifier(), self.array_of(scope, family))
            }
            10..15 if family == Family::Text => {
                let operator = self.random.pick(&["LIKE", "LIKE", "LIKE", "NOT LIKE", "ILIKE", "~", "^@"]);
                let pattern = sql!("'{}'", self.one_of(if operator == "~" { REGEXES } else { PATTERNS }));
                sql!("({} {} {})", left, operator, self.or_parameter(pattern.clone(), "text", pattern.to_string()))
            }
            10 | 11 if family == Family::Citext => {
                sql!("({} {}LIKE '{}')", left, self.negation(), self.one_of(CASELESS_PATTERNS))
            }
            10..17 if family == Family::Words => {
                let search = sql!("'{}'", self.one_of(SEARCHES));
                sql!("({} @@ {})", left, self.or_parameter(search.clone(), "tsquery", search.to_string()))
            }
            17 => self.reversed_test(scope, operand),
            10..15 if let Some(operator) = self.random.choose(containment_operators(family)) => {
                sql!("({} {} {})", left, operator, self.comparand(scope, family, 0))
            }
            16 if family == Family::Json => sql!("({} ? '{}')", left, self.random.pick(&["a", "b"])),
            15 => sql!("({} {} {})", self.comparand(scope, family, depth), self.comparison(), left),
            _ => sql!("({} {} {})", left, self.comparison(), self.comparand(scope, family, depth)),
        }
    }

    /// IN or BETWEEN with a constant on the left, which the server compares with several operands.
    pub(super) fn reversed_test(&mut self, scope: &Scope, operand: &Field) -> Sql {
        let (left, other) = (self.constant(operand.family), self.comparand(scope, operand.family, 0));
        let right = self.random.shuffled(&[operand.sql.clone(), other]);
        let template = self.random.pick(&["({} {}IN ({}, {}))", "({} {}BETWEEN {} AND {})"]);
        sql!(template, left, self.negation(), &right[0], &right[1])
    }

    /// An array, possibly empty or null, whose elements can be compared with `family`.
    fn array_of(&mut self, scope: &Scope, family: Family) -> Sql {
        if family.is_number() && self.random.percent(50) {
            return self.expression(scope, Family::Array, 1);
        }
        let family = family.neighbour(self.random);
        let elements = self.list(0, 3, |this| this.constant(family));
        sql!("ARRAY[{}]::{}[]", elements, self.random.pick(family.wide_types()))
    }

    /// A row of some of the fields, to be sorted or counted as one value.
    pub(super) fn row_value(&mut self, fields: &[Field]) -> Sql {
        let fields = self.random.some(fields, 3);
        sql!("ROW({})", Sql::commas(fields.into_iter().map(|field| self.removable(field.sql))))
    }

    fn row_predicate(&mut self, scope: &Scope) -> Sql {
        let fields = self.random.some(&scope.local, 3);
        match fields.first() {
            None => self.constant(Family::Boolean),
            Some(_) if self.random.percent(20) => {
                sql!("(ROW({}) IS {}NULL)", Sql::commas(fields.iter().map(|field| &field.sql)), self.negation())
            }
            Some(_) => self.row_comparison(scope, &fields),
        }
    }

    pub(super) fn row_comparison(&mut self, scope: &Scope, fields: &[Field]) -> Sql {
        let left = sql!("ROW({})", Sql::commas(fields.iter().map(|field| &field.sql)));
        let row = |this: &mut Self| {
            sql!("ROW({})", Sql::commas(fields.iter().map(|field| this.comparand(scope, field.family, 0))))
        };
        if self.random.percent(25) {
            sql!("({} {}IN ({}))", left, self.negation(), self.list(1, 3, row))
        } else {
            sql!("({} {} {})", left, self.random.pick(&["=", "<", "<=", ">", ">=", "<>"]), row(self))
        }
    }

    fn subquery_predicate(&mut self, scope: &Scope, depth: usize) -> Sql {
        let width = self.random.pick(&[1, 1, 1, 2]);
        let families: Vec<Family> = (0..width).map(|_| self.family_in(scope)).collect();
        let neighbours: Vec<Family> = families.iter().map(|family| family.neighbour(self.random)).collect();
        let outputs = self.outputs(&neighbours);
        let query = self.query(&scope.nested(), &outputs, depth, Ordering::Any);
        if self.random.percent(35) {
            return sql!("({}EXISTS ({}))", self.negation(), query);
        }
        let operands: Vec<Sql> = families.iter().map(|family| self.expression(scope, *family, 1)).collect();
        let left = Sql::commas(operands.into_iter().zip(&outputs).map(|(sql, output)| sql.removable(output.tag)));
        if width == 1 && families[0] != Family::Array && self.random.percent(15) {
            return sql!("({} {} (ARRAY({})))", left, self.quantifier(), query);
        }
        let operator = match self.random.below(3) {
            0 => sql!("IN"),
            1 => sql!("NOT IN"),
            _ => self.quantifier(),
        };
        sql!("(({}) {} ({}))", left, operator, query)
    }

    pub(super) fn scalar_subquery(&mut self, scope: &Scope, family: Family, depth: usize) -> Sql {
        let nested = scope.nested();
        if self.random.percent(50) {
            let (from, inner) = self.filtered_source(&nested, depth);
            return sql!("(SELECT {}{})", self.aggregate(&inner, family), from);
        }
        let ordering = if self.fallible && self.random.percent(40) {
            self.may_raise(CARDINALITY_VIOLATION);
            Ordering::Any
        } else {
            Ordering::First(1)
        };
        let outputs = self.outputs(&[family]);
        sql!("({})", self.query(&nested, &outputs, depth, ordering))
    }

    /// An equality between fields of two sides, as in a join or a correlated subquery.
    pub(super) fn equality(&mut self, left: &[Field], right: &[Field]) -> Option<Sql> {
        let candidates = self.random.shuffled(left);
        let (first, second) = candidates.into_iter().find_map(|first| {
            let comparable =
                |other: &Field| other.family == first.family || (other.family.is_number() && first.family.is_number());
            self.random.choose_where(right, comparable).map(|second| (first, second))
        })?;
        let side = |this: &mut Self, field: Field| {
            let depth = usize::from(this.random.percent(35));
            let family = field.family;
            this.expression(&Scope::default().with_local(vec![field]), family, depth)
        };
        Some(sql!("{} = {}", side(self, first), side(self, second)))
    }
}
