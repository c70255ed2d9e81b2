//! Operands that are combined with `!`, `&`, `|` and parentheses, as in `ltxtquery` and `query_int`.
//!
//! A query is a list in postfix order. Nothing here is recursive, so it may have any depth.

use std::fmt::{self, Display};

use sqlstate::{SqlError, SqlResult};

use super::scanner::Scanner;

#[derive(Debug)]
pub struct BooleanQuery<T>(Vec<Item<T>>);

#[derive(Debug)]
enum Item<T> {
    Operand(T),
    Operator(Operator),
}

/// In the order of precedence. A binary operator has the position of its left operand, and follows its right one.
#[derive(Clone, Copy, Debug)]
enum Operator {
    Or(usize),
    And(usize),
    Not,
}

/// A node of a query, with the results for its children.
pub enum Step<'q, T, R> {
    Operand(&'q T),
    Not(R),
    And(R, R),
    Or(R, R),
}

pub(super) fn syntax_error(message: &str) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, message)
}

impl<T> BooleanQuery<T> {
    pub(super) fn parse(text: &str, operand: fn(&mut Scanner<'_>) -> SqlResult<T>) -> SqlResult<BooleanQuery<T>> {
        let (mut input, mut items) = (Scanner::new(text), Vec::new());
        // `None` is an open parenthesis.
        let mut pending: Vec<Option<Operator>> = Vec::new();
        loop {
            if let Some(prefix) = ['!', '('].into_iter().find(|it| input.after_blanks().accept(*it)) {
                pending.push((prefix == '!').then_some(Operator::Not));
                continue;
            }
            items.push(Item::Operand(operand(&mut input)?));
            loop {
                let next = ['&', '|', ')'].into_iter().find(|it| input.after_blanks().accept(*it));
                while let Some(Some(operator)) = pending.last().copied()
                    && !matches!((next, operator), (Some('&'), Operator::Or(_)))
                {
                    items.push(Item::Operator(operator));
                    pending.pop();
                }
                match next {
                    Some('&') => pending.push(Some(Operator::And(items.len() - 1))),
                    Some('|') => pending.push(Some(Operator::Or(items.len() - 1))),
                    Some(_) if pending.pop().is_some() => continue,
                    None if pending.is_empty() && input.rest.is_empty() => return Ok(BooleanQuery(items)),
                    _ => return Err(syntax_error("syntax error")),
                }
                break;
            }
        }
    }

    /// Computes a result from the leaves upward.
    pub fn fold<R>(&self, mut step: impl FnMut(Step<'_, T, R>) -> R) -> R {
        let mut results: Vec<R> = Vec::new();
        for item in &self.0 {
            interrupt::checkpoint();
            let mut pop = || results.pop().expect("an operator follows its operands");
            let result = step(match item {
                Item::Operand(operand) => Step::Operand(operand),
                Item::Operator(operator) => match (operator, pop()) {
                    (Operator::Not, only) => Step::Not(only),
                    (Operator::And(_), right) => Step::And(pop(), right),
                    (Operator::Or(_), right) => Step::Or(pop(), right),
                },
            });
            results.push(result);
        }
        results.pop().expect("a query has an operand")
    }

    pub fn holds(&self, test: impl Fn(&T) -> bool) -> bool {
        self.fold(|step: Step<'_, T, bool>| match step {
            Step::Operand(operand) => test(operand),
            Step::Not(only) => !only,
            Step::And(left, right) => left && right,
            Step::Or(left, right) => left || right,
        })
    }

    pub(super) fn item_bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }
}

impl<T: Display> Display for BooleanQuery<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        enum Task {
            Text(&'static str),
            Bare(usize),
            Enclosed(usize),
        }
        let side = |at: usize| match self.0[at] {
            Item::Operator(Operator::Or(_)) => Task::Enclosed(at),
            _ => Task::Bare(at),
        };
        let mut tasks = vec![Task::Bare(self.0.len() - 1)];
        while let Some(task) = tasks.pop() {
            match task {
                Task::Text(text) => f.write_str(text)?,
                Task::Enclosed(at) if matches!(self.0[at], Item::Operator(_)) => {
                    tasks.extend([Task::Text(" )"), Task::Bare(at), Task::Text("( ")]);
                }
                Task::Bare(at) | Task::Enclosed(at) => match &self.0[at] {
                    Item::Operand(operand) => write!(f, "{operand}")?,
                    Item::Operator(Operator::Not) => tasks.extend([Task::Enclosed(at - 1), Task::Text("!")]),
                    Item::Operator(Operator::And(left)) => tasks.extend([side(at - 1), Task::Text(" & "), side(*left)]),
                    Item::Operator(Operator::Or(left)) => tasks.extend([side(at - 1), Task::Text(" | "), side(*left)]),
                },
            }
        }
        Ok(())
    }
}
