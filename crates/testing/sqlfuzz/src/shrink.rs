//! Reduces a script whose last statement shows a difference to a short one with the same symptom.

use std::collections::BTreeSet;

use crate::compare::{Symptom, Verdict};
use crate::pair::{Comparison, Pair};
use crate::session::Error;
use crate::statement::{Kind, Statement};

pub struct Case {
    /// The last statement shows the difference.
    pub script: Vec<Statement>,
    pub comparison: Comparison,
}

struct Shrinker<'a> {
    pair: &'a mut Pair,
    case: &'a mut Case,
    symptom: Symptom,
    /// The databases are in the state that the last statement of the case starts from.
    loaded: bool,
    executed: usize,
    /// The limit of `executed`.
    budget: usize,
}

/// Shrinks `case` in place, so that it stays valid if a server goes away meanwhile.
pub async fn shrink(pair: &mut Pair, case: &mut Case, budget: usize) -> Result<(), Error> {
    let symptom = match &case.comparison.verdict {
        // Every attempt to reproduce a hang would wait for the timeout.
        Verdict::Differs(symptom) if *symptom != Symptom::Hang => symptom.clone(),
        _ => return Ok(()),
    };
    let mut shrinker = Shrinker { pair, case, symptom, loaded: false, executed: 0, budget };
    shrinker.remove_queries().await?;
    // A query is simplified without replaying the setup. Other statements replay it, so it should be short by then.
    if shrinker.case.script[shrinker.last()].kind != Kind::Query {
        shrinker.remove_statements().await?;
    }
    // Each part that the last statement loses may free tables, columns and rows.
    shrinker.simplify(shrinker.last()).await?;
    shrinker.remove_statements().await?;
    for position in (0..shrinker.last()).rev() {
        shrinker.simplify(position).await?;
    }
    shrinker.simplify(shrinker.last()).await?;
    shrinker.remove_statements().await
}

impl Shrinker<'_> {
    fn last(&self) -> usize {
        self.case.script.len() - 1
    }

    async fn remove_queries(&mut self) -> Result<bool, Error> {
        let (setup, last) = self.case.script.split_at(self.last());
        let script = setup.iter().filter(|statement| statement.kind != Kind::Query).chain(last).cloned().collect();
        self.attempt(script, false).await
    }

    /// Delta debugging: removes runs of statements, halving their length.
    async fn remove_statements(&mut self) -> Result<(), Error> {
        let mut length = self.last().div_ceil(2);
        while length > 0 {
            let mut end = self.last();
            while end > 0 {
                let start = end.saturating_sub(length);
                let mut script = self.case.script.clone();
                script.drain(start..end);
                self.attempt(script, false).await?;
                end = start;
            }
            length /= 2;
        }
        Ok(())
    }

    async fn simplify(&mut self, position: usize) -> Result<(), Error> {
        let mut tried = BTreeSet::new();
        loop {
            let steps = self.case.script[position].sql.simplifications();
            let Some(step) = steps.into_iter().find(|step| tried.insert(*step)) else { return Ok(()) };
            let mut script = self.case.script.clone();
            script[position].sql = script[position].sql.simplified(step);
            self.attempt(script, position == self.last()).await?;
        }
    }

    /// Adopts `script` if it shows the symptom. `same_setup` means that only its last statement is new.
    async fn attempt(&mut self, script: Vec<Statement>, same_setup: bool) -> Result<bool, Error> {
        let Some((last, setup)) = script.split_last().filter(|_| self.executed < self.budget) else { return Ok(false) };
        if !(same_setup && self.loaded) {
            self.loaded = false;
            self.pair.reset().await?;
            for statement in setup {
                self.executed += 1;
                let comparison = self.pair.execute(statement).await;
                // CHECK TABLE concerns the subject alone, so the reference may have diverged before it.
                if comparison.diverged(statement) && last.kind != Kind::Check {
                    return Ok(false);
                }
            }
        }
        self.executed += 1;
        let comparison = self.pair.execute(last).await;
        let reproduced = comparison.verdict == Verdict::Differs(self.symptom.clone());
        let unchanged = last.kind == Kind::Query || comparison.verdict == Verdict::Failed;
        self.loaded = (same_setup || reproduced) && unchanged && !comparison.diverged(last);
        if reproduced {
            *self.case = Case { script, comparison };
        }
        Ok(reproduced)
    }
}
