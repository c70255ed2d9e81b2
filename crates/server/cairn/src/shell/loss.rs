//! The outcome of a statement whose connection broke before its result arrived.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It ran inside a transaction that it could not end, so nothing was committed.
    RolledBack,
    /// The server may have committed before the connection broke, or may still do so.
    Unknown,
}

impl Loss {
    /// Errs towards `Unknown`: a keyword that can end a transaction counts wherever it stands in `sql`.
    pub fn during(sql: &str, was_in_transaction: bool) -> Loss {
        let ends_transaction = |word: &str| {
            ["commit", "end", "rollback", "abort"].iter().any(|keyword| word.eq_ignore_ascii_case(keyword))
        };
        let mut words = sql.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        if was_in_transaction && !words.any(ends_transaction) { Loss::RolledBack } else { Loss::Unknown }
    }

    pub fn explanation(self) -> &'static str {
        match self {
            Loss::RolledBack => "The open transaction is gone: it was not committed.",
            Loss::Unknown => {
                "The outcome is unknown: the changes may or may not have been committed. Check before you repeat them."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_transaction_that_could_not_commit_is_called_rolled_back() {
        for sql in ["COMMIT;", "/* done */ end", "insert into t values (1);commit", "abort; delete from t"] {
            assert_eq!(Loss::during(sql, true), Loss::Unknown, "{sql}");
        }
        assert_eq!(Loss::during("insert into t values (1)", false), Loss::Unknown);
        assert_eq!(Loss::during("update t set commit_time = now()", true), Loss::RolledBack);
    }
}
