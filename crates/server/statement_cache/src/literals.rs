//! Literal lifting: statements that differ only in their literals share one syntax tree and one plan.
//!
//! The shared statement is a *template*. The binder turns some of its literals into parameters. The others stay constants
//! of the plan, which therefore serves only texts that have the same values there. A literal that is a parameter in one
//! place and a constant in another counts as a constant.
//!
//! Planning evaluates constants, which may take long or fail. So a template's plan is always made from the text of the client
//! that needs it, and never from the text that the template was made from.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use planner::bind::{Lifted, LiftedLiteral};
use sqlstate::{SqlError, SqlResult};
use syntax::{Fingerprint, LiteralKind};
use types::{Datum, EvalContext};

use crate::Prepared;

/// The literals of a client's text.
pub struct Literals<'a> {
    pub(crate) text: &'a str,
    pub(crate) fingerprint: Fingerprint<'a>,
}

/// A literal of a template's own text.
pub(crate) struct TemplateLiteral {
    kind: LiteralKind,
    range: Range<usize>,
    value: Box<str>,
}

/// How a plan uses the literals of its template, which are numbered in the order of the text.
#[derive(Default)]
pub struct Lifting {
    /// Each with the numbers of its literals.
    parameters: Vec<(Vec<usize>, Lifted)>,
    constants: Vec<usize>,
    /// The statement from which a template's generic plan was made. The plan has its constants.
    pub origin: OnceLock<Arc<Prepared>>,
}

impl<'a> Literals<'a> {
    /// The literals of a text that differs from that of a template in nothing else. `key` is the template's fingerprint.
    pub(crate) fn like(text: &'a str, template: &Prepared, key: &str) -> Option<Literals<'a>> {
        let places = template.literals.as_ref()?.iter().map(|literal| (literal.kind, literal.range.clone()));
        let literals = syntax::literals_like(text, &template.source, places)?;
        Some(Literals { text, fingerprint: Fingerprint { key: key.to_owned(), literals, has_parameters: false } })
    }

    pub fn text(&self) -> &'a str {
        self.text
    }

    /// A template with the client's own text.
    pub fn template(&self) -> SqlResult<Arc<Prepared>> {
        let missing = || SqlError::new(sqlstate::INTERNAL_ERROR, "a text with literals has no statement");
        let parsed = syntax::parse(self.text)?.pop().ok_or_else(missing)?;
        let prepared = Prepared::parsed(self.text.into(), parsed, Vec::new());
        Ok(Arc::new(Prepared { literals: Some(self.for_template()), ..prepared }))
    }

    fn for_template(&self) -> Box<[TemplateLiteral]> {
        let literals = self.fingerprint.literals.iter();
        literals
            .map(|literal| TemplateLiteral {
                kind: literal.kind,
                range: literal.range.clone(),
                value: literal.value.as_ref().into(),
            })
            .collect()
    }

    fn value(&self, number: usize) -> &str {
        &self.fingerprint.literals[number].value
    }
}

impl Lifting {
    pub(crate) fn new(template: &Prepared, lifted: Vec<Lifted>) -> Lifting {
        let Some(literals) = &template.literals else { return Lifting::default() };
        let mut is_constant = vec![true; literals.len()];
        let mut number = |lifted: &LiftedLiteral| {
            // An unknown position leaves the slot without a value, and makes `fill` fail.
            let number = literals
                .binary_search_by_key(&(lifted.at as usize), |literal| literal.range.start)
                .unwrap_or(usize::MAX);
            if let Some(is_constant) = is_constant.get_mut(number) {
                *is_constant = lifted.has_constant_copy;
            }
            number
        };
        let parameters = lifted.into_iter().map(|it| (it.literals.iter().map(&mut number).collect(), it)).collect();
        let constants = (0..literals.len()).filter(|number| is_constant[*number]).collect();
        Lifting { parameters, constants, origin: OnceLock::new() }
    }

    /// True if the literals that are constants of the plan are the same in the template and in the client's text.
    pub fn has_constants_of(&self, template: &Prepared, literals: &Literals<'_>) -> bool {
        let own = template.literals.as_deref().unwrap_or_default();
        self.constants.iter().all(|number| *own[*number].value == *literals.value(*number))
    }

    /// Converts the lifted literals into `slots`. `None` if one of them does not fit the plan.
    pub fn fill(&self, literals: &Literals<'_>, eval: &EvalContext<'_>, slots: &mut [Datum]) -> Option<()> {
        for (numbers, lifted) in &self.parameters {
            let texts = numbers.iter().map_while(|number| Some(&*literals.fingerprint.literals.get(*number)?.value));
            slots[lifted.slot] = lifted.value(texts, eval)?;
        }
        Some(())
    }

    /// The cache key of a template that has the client's constants. `None` if nothing is lifted.
    pub(crate) fn variant_key(&self, literals: &Literals<'_>) -> Option<String> {
        let parts = self.constants.iter().map(|number| literals.value(*number));
        // SQL text cannot contain a NUL.
        let key = || parts.fold(literals.fingerprint.key.clone(), |key, value| key + "\0" + value);
        (!self.parameters.is_empty()).then(key)
    }
}
