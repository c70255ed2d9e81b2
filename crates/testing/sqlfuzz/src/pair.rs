//! Runs each statement on the subject and on the reference, keeping their databases equal.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::compare::{Outcome, Symptom, Verdict, compare};
use crate::session::{Error, Session};
use crate::statement::{Kind, Statement};

/// What Cairn is compared with.
#[derive(Clone, Debug)]
pub enum Reference {
    /// PostgreSQL at this URL.
    Postgres(String),
    /// A second database of the same server, with `cairn.optimizer = off`.
    Unoptimised,
    /// A second database of the same server, with `cairn.fast_paths = off`.
    WithoutFastPaths,
}

pub struct Pair {
    subject: Session,
    reference: Session,
    reference_is_cairn: bool,
}

pub struct Comparison {
    pub verdict: Verdict,
    pub subject: Outcome,
    /// `None` if the statement did not run on the reference.
    pub reference: Option<Outcome>,
}

impl Comparison {
    /// Whether the two databases may differ after `statement`, or a session may be unusable.
    pub fn diverged(&self, statement: &Statement) -> bool {
        let broken = |outcome: &Outcome| matches!(outcome, Outcome::Hang | Outcome::Disconnected(_));
        let changed = match self.verdict {
            Verdict::Succeeded | Verdict::Failed => false,
            Verdict::Unsupported(_) | Verdict::Inconclusive => self.subject.code().is_none(),
            Verdict::Differs(_) => true,
        };
        (changed && statement.kind != Kind::Query) || broken(&self.subject) || self.reference.iter().any(broken)
    }
}

impl Pair {
    pub async fn create(cairn: &str, subject_settings: &str, reference: &Reference) -> Result<Pair, Error> {
        let unique = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        let (url, settings) = match reference {
            Reference::Postgres(url) => (url.as_str(), "SET jit = off; SET synchronous_commit = off"),
            Reference::Unoptimised => (cairn, "SET cairn.optimizer = off"),
            Reference::WithoutFastPaths => (cairn, "SET cairn.fast_paths = off"),
        };
        let mut pair = Pair {
            subject: Session::create(cairn, format!("sqlfuzz_{unique}_subject"), subject_settings.into()).await?,
            reference: Session::create(url, format!("sqlfuzz_{unique}_reference"), settings.into()).await?,
            reference_is_cairn: !matches!(reference, Reference::Postgres(_)),
        };
        // A server accepts any setting with a dot in its name, and would then be compared with itself unchanged.
        let error = match reference {
            Reference::Postgres(_) => None,
            Reference::Unoptimised => (!pair.plans_differ().await?).then_some(Error::OptimiserStaysOn),
            Reference::WithoutFastPaths => (!pair.validates_fast_paths().await).then_some(Error::FastPathsStayOn),
        };
        match error {
            Some(error) => pair.drop_databases().await.and(Err(error)),
            None => Ok(pair),
        }
    }

    async fn validates_fast_paths(&mut self) -> bool {
        self.execute(&Statement::new(Kind::Utility, "SET cairn.fast_paths = invalid")).await.verdict == Verdict::Failed
    }

    async fn plans_differ(&mut self) -> Result<bool, Error> {
        self.reset().await?;
        self.execute(&Statement::new(Kind::Utility, "CREATE TABLE t (k int PRIMARY KEY)")).await;
        let plans = self.execute(&Statement::new(Kind::Query, "EXPLAIN SELECT k FROM t WHERE k = 1")).await;
        Ok(plans.verdict == Verdict::Differs(Symptom::Rows))
    }

    pub async fn drop_databases(self) -> Result<(), Error> {
        self.reference.drop_database().await?;
        self.subject.drop_database().await
    }

    pub async fn reset(&mut self) -> Result<(), Error> {
        let (subject, reference) = tokio::join!(self.subject.reset(), self.reference.reset());
        subject.and(reference)
    }

    /// The subject runs first, so that a statement it may refuse does not change the reference.
    pub async fn execute(&mut self, statement: &Statement) -> Comparison {
        let subject = self.subject.execute(statement).await;
        let alone = subject.fault().map(Verdict::Differs).or_else(|| subject.excuse(statement));
        if let Some(verdict) = alone {
            return Comparison { verdict, subject, reference: None };
        }
        if statement.kind == Kind::Check {
            let verdict = subject.code().map_or(Verdict::Succeeded, |code| {
                Verdict::Differs(Symptom::Status { subject: Some(code.to_owned()), reference: None })
            });
            return Comparison { verdict, subject, reference: None };
        }
        if statement.kind == Kind::Probe {
            let verdict = subject.code().map_or(Verdict::Succeeded, |_| Verdict::Inconclusive);
            return Comparison { verdict, subject, reference: None };
        }
        let reference = self.reference.execute(statement).await;
        let verdict = match reference.fault() {
            Some(symptom) if self.reference_is_cairn => Verdict::Differs(symptom),
            Some(_) => Verdict::Inconclusive,
            None if !self.reference_is_cairn && reference.is_stale_plan() => Verdict::Inconclusive,
            None => reference.excuse(statement).unwrap_or_else(|| compare(statement, &subject, &reference)),
        };
        Comparison { verdict, subject, reference: Some(reference) }
    }
}
