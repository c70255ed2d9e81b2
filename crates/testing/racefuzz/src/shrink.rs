//! Removes the parts of a failing script that the failure does not need.

use crate::script::{Request, Script, Step};

/// Returns the smallest script found for which `fails` is true. It is called at most `attempts` times.
pub async fn shrink(script: Script, attempts: usize, fails: impl AsyncFnMut(&Script) -> bool) -> Script {
    let mut shrinker = Shrinker { script, attempts, fails };
    loop {
        let mut has_shrunk = shrinker.reduce(|script| Some(&mut script.steps)).await;
        for step in 0..shrinker.script.steps.len() {
            let reduced = shrinker.reduce(|script| match &mut script.steps[step] {
                Step::Send { request: Request::Routine(routine), .. } => Some(&mut routine.body),
                _ => None,
            });
            has_shrunk |= reduced.await;
        }
        has_shrunk |= shrinker.reduce(|script| Some(&mut script.setup)).await;
        if !has_shrunk {
            return shrinker.script;
        }
    }
}

struct Shrinker<F> {
    script: Script,
    attempts: usize,
    fails: F,
}

impl<F: AsyncFnMut(&Script) -> bool> Shrinker<F> {
    /// Tries to remove ever shorter runs of one list, from its end. Returns true if it has removed any.
    async fn reduce<T>(&mut self, list: impl Fn(&mut Script) -> Option<&mut Vec<T>>) -> bool {
        let length = |script: &mut Script| list(script).map_or(0, |items| items.len());
        let original = length(&mut self.script);
        let mut run = original.div_ceil(3);
        while run > 0 {
            let mut end = length(&mut self.script);
            while end > 0 && self.attempts > 0 {
                let (start, mut candidate) = (end.saturating_sub(run), self.script.clone());
                if let Some(items) = list(&mut candidate) {
                    items.drain(start..end);
                }
                self.attempts -= 1;
                if (self.fails)(&candidate).await {
                    self.script = candidate;
                }
                end = start;
            }
            run /= 2;
        }
        length(&mut self.script) < original
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_steps_that_the_failure_needs_remain() {
        let steps = (0..40).map(|session| Step::Resume { session }).collect();
        let script = Script { steps, ..crate::generate::script(1, &[]) };
        let needed = |step: &&Step| matches!(step, Step::Resume { session: 3 | 17 | 39 });
        let shrunk = shrink(script, 100, async |script: &Script| script.steps.iter().filter(needed).count() == 3).await;
        assert_eq!((shrunk.setup.len(), shrunk.steps.len()), (0, 3));
    }
}
