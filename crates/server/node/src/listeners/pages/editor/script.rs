//! What has become of each statement of a script. A command tag does not tell: a later error or ROLLBACK undoes the statement.

use std::ops::Range;

use serde::Serialize;
use syntax::ParsedStatement;
use syntax::ast::{Statement, Utility};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    Committed,
    Prepared,
    RolledBack,
    /// The outcome of its transaction's commit is not known.
    Unknown,
    Failed,
    NotRun,
}

/// How far a script has run, and how it has ended.
pub struct Progress {
    /// The number of statements that have a result.
    pub completed: usize,
    /// The number of further statements whose results the session has withdrawn.
    pub withdrawn: usize,
    pub end: End,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum End {
    Success,
    OpenTransaction,
    Error,
    UnknownCommit,
}

/// Consecutive statements with the same fate.
#[derive(Serialize)]
pub struct Stretch {
    fate: Fate,
    count: usize,
    first_line: usize,
    last_line: usize,
}

pub struct Script {
    /// The line on which each statement begins, and its fate.
    pub statements: Vec<(usize, Fate)>,
    /// The bytes of the statement that has failed.
    pub failed: Option<Range<usize>>,
}

impl Script {
    /// A text with a syntax error has no statements, and nothing of it has run.
    pub fn of(text: &str, progress: &Progress) -> Script {
        let parsed = syntax::parse(text).unwrap_or_default();
        let lines = parsed.iter().scan((0, 1), |(offset, line), statement| {
            *line += text[*offset..statement.range.start].matches('\n').count();
            *offset = statement.range.start;
            Some(*line)
        });
        let fates = fates(&parsed, progress);
        let failed = fates.iter().position(|fate| *fate == Fate::Failed).map(|index| parsed[index].range.clone());
        Script { statements: lines.zip(fates).collect(), failed }
    }

    pub fn stretches(&self) -> Vec<Stretch> {
        let stretch = |alike: &[(usize, Fate)]| {
            let ((first_line, fate), (last_line, _)) = (alike[0], alike[alike.len() - 1]);
            Stretch { fate, count: alike.len(), first_line, last_line }
        };
        self.statements.chunk_by(|a, b| a.1 == b.1).map(stretch).collect()
    }
}

fn fates(statements: &[ParsedStatement], progress: &Progress) -> Vec<Fate> {
    let mut fates = vec![Fate::NotRun; statements.len()];
    // The statements of the open transaction that are in effect, and how many of them precede each savepoint.
    let (mut pending, mut savepoints) = (Vec::new(), Vec::<(&str, usize)>::new());
    let mut settle = |indexes: Vec<usize>, fate| indexes.into_iter().for_each(|index| fates[index] = fate);
    for (index, parsed) in statements.iter().enumerate().take(progress.completed) {
        pending.push(index);
        let Statement::Utility(utility) = &parsed.statement else { continue };
        let find = |name: &str| savepoints.iter().rposition(|(known, _)| *known == name);
        let end = match &**utility {
            Utility::Commit { .. } => Fate::Committed,
            Utility::Rollback { .. } => Fate::RolledBack,
            Utility::PrepareTransaction(_) => Fate::Prepared,
            Utility::Savepoint(name) => {
                savepoints.push((name.as_str(), pending.len()));
                continue;
            }
            Utility::Release(name) if let Some(position) = find(name.as_str()) => {
                savepoints.truncate(position);
                continue;
            }
            Utility::RollbackTo(name) if let Some(position) = find(name.as_str()) => {
                settle(pending.split_off(savepoints[position].1), Fate::RolledBack);
                savepoints.truncate(position + 1);
                continue;
            }
            _ => continue,
        };
        settle(std::mem::take(&mut pending), end);
        savepoints.clear();
    }
    // After results were withdrawn, any of those statements or the next one may have raised the error.
    let interrupted = Vec::from_iter((progress.completed..statements.len()).take(progress.withdrawn + 1));
    let (of_pending, of_interrupted) = match progress.end {
        End::Success => (Fate::Committed, Fate::NotRun),
        End::OpenTransaction => (Fate::RolledBack, Fate::NotRun),
        End::Error => (Fate::RolledBack, if progress.withdrawn == 0 { Fate::Failed } else { Fate::RolledBack }),
        End::UnknownCommit => (Fate::Unknown, Fate::Unknown),
    };
    settle(pending, of_pending);
    settle(interrupted, of_interrupted);
    fates
}
