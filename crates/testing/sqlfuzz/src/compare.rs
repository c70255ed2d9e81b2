//! Decides whether two outcomes of one statement agree.

use std::fmt;

use tokio_postgres::types::Type;

use crate::statement::{CASELESS_LETTERS, Kind, Statement};

/// The class of internal errors and of corruption.
const INTERNAL_ERRORS: &str = "XX";
const FEATURE_NOT_SUPPORTED: &str = "0A000";
const OUT_OF_MEMORY: &str = "53200";
const ROWS_SHOWN: usize = 12;

pub type Row = Vec<Option<String>>;

#[derive(Clone, Debug, Default)]
pub struct ResultSet {
    pub columns: Vec<(String, Type)>,
    pub rows: Vec<Row>,
    /// The row count of the command tag.
    pub count: u64,
}

#[derive(Clone, Debug)]
pub enum Outcome {
    Rows(ResultSet),
    Error { code: String, message: String },
    Disconnected(String),
    Hang,
}

/// The kind of a finding. Shrinking preserves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Symptom {
    InternalError,
    Disconnected,
    Hang,
    /// The SQLSTATEs differ; `None` is success.
    Status {
        subject: Option<String>,
        reference: Option<String>,
    },
    Columns,
    Rows,
    Order,
    /// The subject has called a function where the reference has not.
    Calls,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Succeeded,
    /// Both servers raised equivalent errors.
    Failed,
    /// A server raised 0A000, with this message.
    Unsupported(String),
    /// A server raised an error that another plan may avoid.
    Inconclusive,
    Differs(Symptom),
}

impl Outcome {
    pub fn code(&self) -> Option<&str> {
        match self {
            Outcome::Error { code, .. } => Some(code),
            _ => None,
        }
    }

    /// The symptom of an outcome that is wrong whatever the other server does.
    pub fn fault(&self) -> Option<Symptom> {
        match self {
            Outcome::Disconnected(_) => Some(Symptom::Disconnected),
            Outcome::Hang => Some(Symptom::Hang),
            _ => self.code().is_some_and(|code| code.starts_with(INTERNAL_ERRORS)).then_some(Symptom::InternalError),
        }
    }

    /// Whether PostgreSQL's PL/pgSQL has kept a plan after the type of a column changed.
    pub fn is_stale_plan(&self) -> bool {
        matches!(self, Outcome::Error { message, .. } if message.contains("does not match that when preparing the plan"))
    }

    /// The verdict for an error that the other server need not raise.
    pub fn excuse(&self, statement: &Statement) -> Option<Verdict> {
        let Outcome::Error { code, message } = self else { return None };
        // PostgreSQL 15.18 and earlier update the hidden row.
        if message.starts_with("ON CONFLICT DO UPDATE cannot affect a row that is not visible in view") {
            return Some(Verdict::Inconclusive);
        }
        if code == FEATURE_NOT_SUPPORTED {
            return Some(Verdict::Unsupported(message.clone()));
        }
        (code == OUT_OF_MEMORY || statement.latitude.plan_dependent_errors.contains(code.as_str()))
            .then_some(Verdict::Inconclusive)
    }
}

/// Compares two outcomes, neither of which is a fault or has an excuse.
pub fn compare(statement: &Statement, subject: &Outcome, reference: &Outcome) -> Verdict {
    if let (Outcome::Rows(subject), Outcome::Rows(reference)) = (subject, reference) {
        return compare_rows(statement, subject, reference).map_or(Verdict::Succeeded, Verdict::Differs);
    }
    let codes = [subject.code(), reference.code()];
    let both_in = |classes: &[&str]| {
        codes.iter().all(|code| code.is_some_and(|code| classes.iter().any(|class| code.starts_with(class))))
    };
    // SQL does not say which of two invalid values or names is reported.
    let both_violations = match statement.kind {
        // One action of ALTER TABLE may be invalid while another is violated by the rows.
        Kind::Utility => both_in(&["21", "22", "23", "42"]),
        // A row that violates a policy raises 42501.
        _ => both_in(&["21", "22", "23", "44", "42501"]) || both_in(&["42"]),
    };
    let equivalent = codes[0] == codes[1] || (statement.latitude.any_violation && both_violations);
    if equivalent {
        return Verdict::Failed;
    }
    let [subject, reference] = codes.map(|code| code.map(str::to_owned));
    Verdict::Differs(Symptom::Status { subject, reference })
}

fn compare_rows(statement: &Statement, subject: &ResultSet, reference: &ResultSet) -> Option<Symptom> {
    // The OID of a user-defined type differs between databases.
    let signature = |(name, ty): &(String, Type)| (name.clone(), ty.name().to_owned());
    if !subject.columns.iter().map(signature).eq(reference.columns.iter().map(signature)) {
        return Some(Symptom::Columns);
    }
    let [mut ours, mut theirs] = [subject, reference].map(|result| result.canonical_rows(statement));
    let same_order = ours == theirs;
    ours.sort();
    theirs.sort();
    if statement.latitude.fewer_rows {
        let mut remaining = theirs.iter();
        return (!ours.iter().all(|row| remaining.any(|other| other == row))).then_some(Symptom::Calls);
    }
    if ours != theirs || subject.count != reference.count {
        return Some(Symptom::Rows);
    }
    (statement.ordered && !same_order).then_some(Symptom::Order)
}

impl ResultSet {
    fn canonical_rows(&self, statement: &Statement) -> Vec<Row> {
        let mut rows = self.rows.clone();
        for row in &mut rows {
            for (value, (_, column_type)) in row.iter_mut().zip(&self.columns) {
                if let Some(text) = value {
                    *text = canonical(text, column_type, statement.latitude.any_representative).to_owned();
                    if statement.latitude.any_representative {
                        *text = text.chars().map(fold_case).collect();
                    }
                }
            }
        }
        rows
    }
}

fn fold_case(letter: char) -> char {
    if CASELESS_LETTERS.contains(&letter) { letter.to_ascii_lowercase() } else { letter }
}

/// Maps values that compare equal to one spelling.
fn canonical<'a>(text: &'a str, column_type: &Type, any_representative: bool) -> &'a str {
    if text == "-0" && [Type::FLOAT4, Type::FLOAT8].contains(column_type) {
        "0"
    } else if any_representative && *column_type == Type::NUMERIC && text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.')
    } else if any_representative && *column_type == Type::BPCHAR {
        text.trim_end_matches(' ')
    } else {
        text
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Error { code, message } => write!(out, "ERROR {code}: {}", message.replace('\n', " ")),
            Outcome::Disconnected(reason) => write!(out, "connection lost: {reason}"),
            Outcome::Hang => write!(out, "no response"),
            Outcome::Rows(result) => {
                let columns: Vec<_> = result.columns.iter().map(|(name, ty)| format!("{name} {ty}")).collect();
                write!(out, "{} rows ({})", result.count, columns.join(", "))?;
                for row in result.rows.iter().take(ROWS_SHOWN) {
                    let values: Vec<_> = row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect();
                    write!(out, " [{}]", values.join("|"))?;
                }
                out.write_str(if result.rows.len() > ROWS_SHOWN { " ..." } else { "" })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numerics(values: &[&str]) -> Outcome {
        let rows = values.iter().map(|value| vec![Some(value.to_string())]).collect();
        Outcome::Rows(ResultSet { columns: vec![("n".into(), Type::NUMERIC)], rows, count: values.len() as u64 })
    }

    #[test]
    fn order_matters_only_where_it_is_total() {
        let mut query = Statement::new(Kind::Query, "");
        let (ascending, descending) = (numerics(&["1", "2"]), numerics(&["2", "1"]));
        assert_eq!(compare(&query, &ascending, &descending), Verdict::Succeeded);
        query.ordered = true;
        assert_eq!(compare(&query, &ascending, &descending), Verdict::Differs(Symptom::Order));
    }

    #[test]
    fn only_the_reference_may_make_further_calls() {
        let mut calls = Statement::new(Kind::Write, "");
        calls.latitude.fewer_rows = true;
        let reference = numerics(&["3", "1", "2"]);
        assert_eq!(compare(&calls, &numerics(&["3", "1"]), &reference), Verdict::Succeeded);
        assert_eq!(compare(&calls, &numerics(&["4"]), &reference), Verdict::Differs(Symptom::Calls));
        assert_eq!(compare(&calls, &numerics(&["1", "1"]), &reference), Verdict::Differs(Symptom::Calls));
    }

    #[test]
    fn scale_matters_unless_the_query_chooses_among_equal_values() {
        let mut query = Statement::new(Kind::Query, "");
        assert_eq!(compare(&query, &numerics(&["10.0"]), &numerics(&["10"])), Verdict::Differs(Symptom::Rows));
        query.latitude.any_representative = true;
        assert_eq!(compare(&query, &numerics(&["10.0"]), &numerics(&["10"])), Verdict::Succeeded);
        assert_eq!(compare(&query, &numerics(&["10.0"]), &numerics(&["1"])), Verdict::Differs(Symptom::Rows));
    }

    #[test]
    fn case_matters_unless_the_query_chooses_among_caseless_values() {
        let text = |value: &str| {
            let rows = vec![vec![Some(value.to_owned())]];
            Outcome::Rows(ResultSet { columns: vec![("s".into(), Type::TEXT)], rows, count: 1 })
        };
        let mut query = Statement::new(Kind::Query, "");
        assert_eq!(compare(&query, &text("xY"), &text("Xy")), Verdict::Differs(Symptom::Rows));
        query.latitude.any_representative = true;
        assert_eq!(compare(&query, &text("xY"), &text("Xy")), Verdict::Succeeded);
        assert_eq!(compare(&query, &text("a"), &text("A")), Verdict::Differs(Symptom::Rows));
    }

    #[test]
    fn corruption_is_a_finding_whatever_the_reference_does() {
        let outcome = Outcome::Error { code: "XX001".into(), message: String::new() };
        assert_eq!(outcome.fault(), Some(Symptom::InternalError));
    }

    #[test]
    fn a_missed_violation_is_a_finding_even_if_any_violation_may_be_reported() {
        let error = |code: &str| Outcome::Error { code: code.into(), message: String::new() };
        let mut write = Statement::new(Kind::Write, "");
        assert!(matches!(compare(&write, &error("23505"), &error("23502")), Verdict::Differs(_)));
        write.latitude.any_violation = true;
        assert_eq!(compare(&write, &error("23505"), &error("23502")), Verdict::Failed);
        assert!(matches!(compare(&write, &numerics(&[]), &error("23502")), Verdict::Differs(_)));
    }
}
