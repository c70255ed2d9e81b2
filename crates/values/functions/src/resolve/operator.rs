//! Operator resolution.

use sqlstate::{SqlError, SqlResult};
use types::{Oid, SqlType};

use super::select::{Candidate, NoChoice};
use super::{Resolver, UNKNOWN};
use crate::Operator;

/// The chosen operator, and the concrete types of its operands and its result.
#[derive(Clone, Copy, Debug)]
pub struct OperatorMatch {
    pub operator: Operator,
    pub left: Option<Oid>,
    pub right: Oid,
    pub result: Oid,
}

struct Operands(Operator, [Oid; 2]);

impl Candidate for Operands {
    fn args(&self) -> &[Oid] {
        if self.0.left.is_some() { &self.1 } else { &self.1[1..] }
    }
}

impl Resolver<'_> {
    /// `left: None` is a prefix operator. The error is 42883 if no operator fits and 42725 if several do.
    pub fn operator(
        &self,
        schema: Option<&str>,
        name: &str,
        left: Option<Oid>,
        right: Oid,
    ) -> SqlResult<OperatorMatch> {
        let candidates = self.definitions.operators(schema, name);
        let given: Vec<Oid> = left.into_iter().chain([right]).collect();
        let operator = match self.exact_operator(&candidates, left, right) {
            Some(operator) => operator,
            None => match self.select(visible(candidates, left.is_some()), &given) {
                Ok(Operands(operator, _)) => operator,
                Err(reason) => return Err(self.no_operator(reason, schema, name, left, right)),
            },
        };
        let declared: Vec<Oid> = operator.left.into_iter().chain([operator.right]).collect();
        let bindings = self.bind_polymorphic(&given, &declared).unwrap_or_default();
        // A composite operand keeps its type, and an untyped one takes that of the other.
        let operand = |declared: Oid, own: Oid, other: Oid| match [own, other].into_iter().find(|oid| *oid != UNKNOWN) {
            Some(row) if declared == SqlType::RECORD.oid && SqlType::from(row).is_row() => Ok(row),
            _ => self.concrete_type(&bindings, declared),
        };
        Ok(OperatorMatch {
            operator,
            left: operator.left.zip(left).map(|(declared, own)| operand(declared, own, right)).transpose()?,
            right: operand(operator.right, right, left.unwrap_or(UNKNOWN))?,
            result: self.concrete_type(&bindings, operator.result)?,
        })
    }

    /// An untyped operand is assumed to have the type of the other one, or its base type.
    fn exact_operator(&self, candidates: &[Operator], left: Option<Oid>, right: Oid) -> Option<Operator> {
        let find = |left, right| candidates.iter().find(|op| op.left == left && op.right == right).copied();
        match (left, right) {
            (Some(UNKNOWN), known) | (Some(known), UNKNOWN) => {
                [known, self.base_type(known)].into_iter().find_map(|ty| find(Some(ty), ty))
            }
            _ => find(left, right),
        }
    }

    fn no_operator(
        &self,
        reason: NoChoice,
        schema: Option<&str>,
        name: &str,
        left: Option<Oid>,
        right: Oid,
    ) -> SqlError {
        let signature = format!(
            "{}{}{name} {}",
            left.map_or(String::new(), |left| self.definitions.describe_type(left) + " "),
            schema.map_or(String::new(), |schema| format!("{schema}.")),
            self.definitions.describe_type(right)
        );
        let hint = match (&reason, left) {
            (NoChoice::Ambiguous, _) => {
                "Could not choose a best candidate operator. You might need to add explicit type casts."
            }
            (_, Some(_)) => {
                "No operator matches the given name and argument types. You might need to add explicit type casts."
            }
            (_, None) => {
                "No operator matches the given name and argument type. You might need to add an explicit type cast."
            }
        };
        let (state, problem) = match reason {
            NoChoice::Missing => (sqlstate::UNDEFINED_FUNCTION, "does not exist"),
            NoChoice::Ambiguous => (sqlstate::AMBIGUOUS_FUNCTION, "is not unique"),
        };
        SqlError::new(state, format!("operator {problem}: {signature}")).with_hint(hint)
    }
}

/// The binary or prefix candidates that no earlier one with the same operand types hides.
fn visible(candidates: Vec<Operator>, binary: bool) -> Vec<Operands> {
    let mut kept: Vec<Operands> = Vec::with_capacity(candidates.len());
    for operator in candidates.into_iter().filter(|operator| operator.left.is_some() == binary) {
        let operands = [operator.left.unwrap_or_default(), operator.right];
        if kept.iter().all(|earlier| earlier.1 != operands) {
            kept.push(Operands(operator, operands));
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::BuiltIn;

    fn operator(name: &str, left: Option<Oid>, right: Oid) -> SqlResult<OperatorMatch> {
        Resolver::new(&BuiltIn).operator(None, name, left, right)
    }

    fn check(left: SqlType, name: &str, right: SqlType, expected: (SqlType, SqlType, SqlType)) {
        let found = operator(name, Some(left.oid), right.oid).unwrap_or_else(|e| panic!("{left} {name} {right}: {e}"));
        let (l, r, result) = expected;
        assert_eq!((found.left, found.right, found.result), (Some(l.oid), r.oid, result.oid), "{left} {name} {right}");
    }

    #[test]
    fn operands_find_their_operator() {
        use SqlType as T;
        check(T::INT4, "+", T::INT4, (T::INT4, T::INT4, T::INT4));
        check(T::INT4, "+", T::INT8, (T::INT4, T::INT8, T::INT8));
        check(T::INT2, "+", T::NUMERIC, (T::NUMERIC, T::NUMERIC, T::NUMERIC));
        check(T::NUMERIC, "*", T::FLOAT4, (T::FLOAT8, T::FLOAT4, T::FLOAT8));
        check(T::INT4, "=", T::UNKNOWN, (T::INT4, T::INT4, T::BOOL));
        check(T::UNKNOWN, "||", T::UNKNOWN, (T::TEXT, T::TEXT, T::TEXT));
        check(T::UNKNOWN, "=", T::UNKNOWN, (T::TEXT, T::TEXT, T::BOOL));
        check(T::VARCHAR, "=", T::UNKNOWN, (T::TEXT, T::TEXT, T::BOOL));
        check(T::VARCHAR, "=", T::BPCHAR, (T::BPCHAR, T::BPCHAR, T::BOOL));
        check(T::BPCHAR, "=", T::UNKNOWN, (T::BPCHAR, T::BPCHAR, T::BOOL));
        check(T::NAME, "=", T::UNKNOWN, (T::NAME, T::NAME, T::BOOL));
        check(T::OID, "=", T::INT4, (T::OID, T::OID, T::BOOL));
        check(T::REGCLASS, "=", T::OID, (T::OID, T::OID, T::BOOL));
        check(T::TIMESTAMP, "-", T::TIMESTAMP, (T::TIMESTAMP, T::TIMESTAMP, T::INTERVAL));
        check(T::DATE, "+", T::INT4, (T::DATE, T::INT4, T::DATE));
        check(T::DATE, "-", T::UNKNOWN, (T::DATE, T::DATE, T::INT4));
        check(T::TIMESTAMPTZ, "+", T::UNKNOWN, (T::TIMESTAMPTZ, T::INTERVAL, T::TIMESTAMPTZ));
        check(T::INT4_ARRAY, "@>", T::INT4_ARRAY, (T::INT4_ARRAY, T::INT4_ARRAY, T::BOOL));
        check(T::INT4_ARRAY, "||", T::INT4, (T::INT4_ARRAY, T::INT4, T::INT4_ARRAY));
        check(T::INT4_ARRAY, "||", T::INT8, (T::INT8_ARRAY, T::INT8, T::INT8_ARRAY));
        check(T::TEXT, "||", T::INT4, (T::TEXT, T::INT4, T::TEXT));
        check(T::JSONB, "->", T::UNKNOWN, (T::JSONB, T::TEXT, T::JSONB));
        check(T::JSONB, "->", T::INT4, (T::JSONB, T::INT4, T::JSONB));
    }

    #[test]
    fn errors_say_what_is_missing() {
        let error = operator("+", Some(SqlType::INT4.oid), SqlType::TEXT.oid).unwrap_err().0;
        assert_eq!((error.state.as_str(), &error.message[..]), ("42883", "operator does not exist: integer + text"));
        let error = operator("+", Some(SqlType::UNKNOWN.oid), SqlType::UNKNOWN.oid).unwrap_err().0;
        assert_eq!((error.state.as_str(), &error.message[..]), ("42725", "operator is not unique: unknown + unknown"));
        let error = operator("-", None, SqlType::TEXT.oid).unwrap_err().0;
        assert_eq!(&error.message[..], "operator does not exist: - text");
    }
}
