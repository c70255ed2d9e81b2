//! Literals and parameters. A literal also has the values that it takes when its statement is repeated.

use super::Generator;
use super::types::Family::{self, Boolean, Caseless, Integer, Numeric, Text};
use super::types::holds;
use crate::sql::{Sql, sql};
use crate::statement::Parameter;

/// Whether `value` can be written as a number without quotes or a sign.
fn is_plain(value: &str) -> bool {
    value.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
}

impl Generator<'_> {
    /// A literal or a parameter of some type of the family.
    pub(super) fn constant(&mut self, family: Family) -> Sql {
        let types = if family == Integer { family.types() } else { family.wide_types() };
        if self.random.percent(6) {
            let type_name = self.random.pick(types);
            return self.or_parameter(sql!("NULL::{}", type_name), type_name, "NULL".to_owned());
        }
        let value = family.value(self.random);
        let type_name = self.random.choose_where(types, |name| holds(name, value)).unwrap_or(family.wide_types()[0]);
        let others = [family.value(self.random), family.value(self.random)];
        let varying = self.varying(value, &others.map(|other| if holds(type_name, other) { other } else { value }));
        let literal = match family {
            Boolean => varying,
            Integer | Numeric if is_plain(value) && self.random.percent(85) => {
                self.varying(value, &others.map(|other| if is_plain(other) { other } else { value }))
            }
            Text | Caseless if self.random.percent(85) => sql!("'{}'", varying),
            Caseless => sql!("('{}'::text COLLATE caseless)", varying),
            _ => sql!("'{}'::{}", varying, type_name),
        };
        self.or_parameter(literal, type_name, format!("'{value}'"))
    }

    /// A quoted literal that takes its type from its context.
    pub(super) fn untyped_literal(&mut self, family: Family) -> Sql {
        let literal = sql!("'{}'", self.one_of(family.common_values()));
        // Text has other explicit collations, with which this one would conflict.
        if matches!(family, Family::Citext | Family::Array | Family::Enum) && self.random.percent(10) {
            return sql!("({} COLLATE \"C\")", literal);
        }
        literal
    }

    pub(super) fn one_of(&mut self, values: &[&'static str]) -> Sql {
        let value = self.random.pick(values);
        self.varying(value, values)
    }

    /// `value`, which a repetition may replace by one of `others`. Some literals stay the same, because a cached
    /// plan serves another statement only if they agree in the literals that the plan has built in.
    pub(super) fn varying(&mut self, value: &'static str, others: &[&'static str]) -> Sql {
        let is_fixed = self.random.percent(40);
        Sql::varying(std::array::from_fn(
            |variant| {
                if variant == 0 || is_fixed { value } else { self.random.pick(others) }
            },
        ))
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
}
