//! The choice among overloads: PostgreSQL's `func_match_argtypes` and `func_select_candidate`.

use types::casts::CastContext;
use types::{Oid, TypeCategory};

use super::{Resolver, UNKNOWN, is_preferred};

pub(super) trait Candidate {
    /// The declared type of each argument of the call.
    fn args(&self) -> &[Oid];
}

pub(super) enum NoChoice {
    Missing,
    Ambiguous,
}

impl Resolver<'_> {
    /// The best candidate for arguments that match none exactly.
    pub(super) fn select<C: Candidate>(&self, mut candidates: Vec<C>, args: &[Oid]) -> Result<C, NoChoice> {
        candidates.retain(|candidate| self.can_coerce_all(args, candidate.args(), CastContext::Implicit));
        if candidates.len() <= 1 {
            return candidates.pop().ok_or(NoChoice::Missing);
        }
        let args: Vec<Oid> = args.iter().map(|arg| self.base_type(*arg)).collect();
        keep_most(&mut candidates, &args, |declared, given| declared == given);
        keep_most(&mut candidates, &args, |declared, given| {
            declared == given || is_preferred(self.category(given), declared)
        });
        if candidates.len() > 1 && args.contains(&UNKNOWN) {
            self.keep_by_category_of_unknowns(&mut candidates, &args);
            if candidates.len() > 1 {
                self.keep_by_known_type(&mut candidates, &args);
            }
        }
        candidates.pop().filter(|_| candidates.is_empty()).ok_or(NoChoice::Ambiguous)
    }

    /// Assumes a category for each untyped argument: string if any candidate accepts a string there, else the one that
    /// all candidates agree on. Keeps the candidates of that category, and of its preferred type if any has it.
    fn keep_by_category_of_unknowns<C: Candidate>(&self, candidates: &mut Vec<C>, args: &[Oid]) {
        let mut wanted = Vec::new();
        for position in (0..args.len()).filter(|position| args[*position] == UNKNOWN) {
            let mut declared = candidates.iter().map(|candidate| candidate.args()[position]);
            let categories: Vec<TypeCategory> = declared.clone().map(|oid| self.category(oid)).collect();
            let category = match categories[..] {
                _ if categories.contains(&TypeCategory::String) => TypeCategory::String,
                [first, ..] if categories.iter().all(|category| *category == first) => first,
                _ => return,
            };
            wanted.push((position, category, declared.any(|oid| is_preferred(category, oid))));
        }
        let fits = |candidate: &C| {
            wanted.iter().all(|&(position, category, preferred)| {
                let oid = candidate.args()[position];
                self.category(oid) == category && (!preferred || is_preferred(category, oid))
            })
        };
        if candidates.iter().any(fits) {
            candidates.retain(fits);
        }
    }

    /// If all typed arguments have the same type, assumes that the untyped ones have it too.
    fn keep_by_known_type<C: Candidate>(&self, candidates: &mut Vec<C>, args: &[Oid]) {
        let mut known = args.iter().copied().filter(|oid| *oid != UNKNOWN);
        if let Some(first) = known.next()
            && known.all(|oid| oid == first)
        {
            let assumed = vec![first; args.len()];
            candidates.retain(|candidate| self.can_coerce_all(&assumed, candidate.args(), CastContext::Implicit));
        }
    }
}

/// Keeps the candidates with the most typed arguments for which `fits(declared, given)` holds.
fn keep_most<C: Candidate>(candidates: &mut Vec<C>, args: &[Oid], fits: impl Fn(Oid, Oid) -> bool) {
    let count = |candidate: &C| {
        candidate
            .args()
            .iter()
            .zip(args)
            .filter(|&(&declared, &given)| given != UNKNOWN && fits(declared, given))
            .count()
    };
    let most = candidates.iter().map(count).max().unwrap_or(0);
    candidates.retain(|candidate| count(candidate) == most);
}
