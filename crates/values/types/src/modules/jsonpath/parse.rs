//! The grammar of paths.

use std::sync::Arc;

use super::lexer::{Token, syntax_error, tokenize};
use super::syntax::{ADDITION, COMPARISON, CONVERSIONS, JsonPath, LAST_LEVEL, METHODS, Node, Step, UNARY, precedence};
use crate::Jsonb;
use crate::regular::{Options, Regex};
use sqlstate::{SqlError, SqlResult};

/// Evaluation recurses over operators and steps, so this limits their count.
const OPERATIONS_MAX: usize = 500;

/// The canonical text adds parentheses around operators and numbers, and they count as operations when it is read.
const CANONICAL_OPERATIONS_MAX: usize = 4 * OPERATIONS_MAX;

struct Parser<'a> {
    tokens: &'a [(Token, &'a str)],
    operations: usize,
    operations_max: usize,
    in_filter: bool,
    in_subscript: bool,
    has_datetimes: bool,
}

pub(super) fn parse(text: &str) -> SqlResult<JsonPath> {
    parse_within(text, OPERATIONS_MAX)
}

/// Reads the canonical text of a path that [`parse`] has accepted.
pub(super) fn parse_canonical(text: &str) -> SqlResult<JsonPath> {
    parse_within(text, CANONICAL_OPERATIONS_MAX)
}

fn parse_within(text: &str, operations_max: usize) -> SqlResult<JsonPath> {
    let tokens = tokenize(text)?;
    if tokens.is_empty() {
        return Err(crate::error::invalid_syntax("jsonpath", text));
    }
    let mut parser = Parser {
        tokens: &tokens,
        operations: 0,
        operations_max,
        in_filter: false,
        in_subscript: false,
        has_datetimes: false,
    };
    let strict = !parser.accept("lax") && parser.accept("strict");
    let root = parser.expression(0)?;
    if parser.tokens.is_empty() {
        Ok(JsonPath { strict, root, text_bytes: text.len(), has_datetimes: parser.has_datetimes })
    } else {
        Err(parser.error())
    }
}

impl Parser<'_> {
    fn error(&self) -> SqlError {
        syntax_error("syntax error", self.tokens.first().map(|(_, source)| *source))
    }

    fn peek(&self) -> Option<&Token> {
        self.tokens.first().map(|(token, _)| token)
    }

    /// Consumes the next token if `read` accepts it.
    fn take<T>(&mut self, read: impl FnOnce(&Token) -> Option<T>) -> SqlResult<T> {
        let value = self.peek().and_then(read).ok_or_else(|| self.error())?;
        self.tokens = &self.tokens[1..];
        Ok(value)
    }

    /// Consumes a symbol or a keyword.
    fn accept(&mut self, wanted: &str) -> bool {
        let found = match self.peek() {
            Some(Token::Symbol(symbol)) => *symbol == wanted,
            Some(Token::Word(word)) => word.eq_ignore_ascii_case(wanted),
            _ => false,
        };
        self.tokens = &self.tokens[usize::from(found)..];
        found
    }

    fn expect(&mut self, wanted: &str) -> SqlResult<()> {
        if self.accept(wanted) { Ok(()) } else { Err(self.error()) }
    }

    fn string(&mut self) -> SqlResult<String> {
        self.take(|token| if let Token::String(text) = token { Some(text.clone()) } else { None })
    }

    fn count_operation(&mut self) -> SqlResult<()> {
        self.operations += 1;
        if self.operations > self.operations_max {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "jsonpath expression is too complex"));
        }
        Ok(())
    }

    /// `node`, if it is a predicate exactly when one is required.
    fn of_kind(&self, node: Node, is_predicate: bool) -> SqlResult<Box<Node>> {
        if node.is_predicate() == is_predicate { Ok(Box::new(node)) } else { Err(self.error()) }
    }

    fn operand(&mut self, lowest: u8, is_predicate: bool) -> SqlResult<Box<Node>> {
        let node = self.expression(lowest)?;
        self.of_kind(node, is_predicate)
    }

    fn parenthesized(&mut self, is_predicate: bool) -> SqlResult<Box<Node>> {
        self.expect("(")?;
        let node = self.operand(0, is_predicate)?;
        self.expect(")").map(|()| node)
    }

    /// An expression whose operators have at least the precedence `lowest`.
    fn expression(&mut self, lowest: u8) -> SqlResult<Node> {
        self.count_operation()?;
        let mut left = self.unary()?;
        loop {
            left = if let Some(&Token::Symbol(symbol)) = self.peek()
                && let Some(own) = precedence(symbol).filter(|own| *own >= lowest)
            {
                let left = self.of_kind(left, own < COMPARISON)?;
                self.expect(symbol)?;
                Node::Binary(symbol, left, self.operand(own + 1, own < COMPARISON)?)
            } else if lowest <= COMPARISON && self.accept("starts") {
                self.expect("with")?;
                let prefix = self
                    .take(|token| primary(token).filter(|_| matches!(token, Token::String(_) | Token::Variable(_))))?;
                Node::Binary("starts with", self.of_kind(left, false)?, prefix.into())
            } else if lowest <= COMPARISON && self.accept("like_regex") {
                self.like_regex(left)?
            } else {
                return Ok(left);
            };
        }
    }

    fn like_regex(&mut self, text: Node) -> SqlResult<Node> {
        let pattern = self.string()?;
        let given = if self.accept("flag") { self.string()? } else { String::new() };
        compile_regex(&pattern, &given)?;
        let flags = "ismxq".chars().filter(|flag| given.contains(*flag)).collect();
        Ok(Node::LikeRegex { text: self.of_kind(text, false)?, pattern, flags })
    }

    fn unary(&mut self) -> SqlResult<Node> {
        if let Some(sign) = ["+", "-"].into_iter().find(|sign| self.accept(sign)) {
            return Ok(match *self.operand(UNARY, false)? {
                Node::Literal(Jsonb::Number(number)) => {
                    Node::Literal(Jsonb::Number(if sign == "-" { number.neg() } else { number }))
                }
                operand => Node::Sign(sign, operand.into()),
            });
        }
        if self.accept("!") {
            let operand = if self.accept("exists") {
                Node::Exists(self.parenthesized(false)?).into()
            } else {
                self.parenthesized(true)?
            };
            return Ok(Node::Not(operand));
        }
        if self.accept("exists") {
            return self.parenthesized(false).map(Node::Exists);
        }
        let base = self.base()?;
        if base.is_predicate() && self.accept("is") {
            return self.expect("unknown").map(|()| Node::IsUnknown(base.into()));
        }
        let (base, mut steps) = match base {
            Node::Path(base, steps) => (*base, steps),
            base => (base, Vec::new()),
        };
        while let Some(step) = self.step()? {
            self.count_operation()?;
            steps.push(step);
        }
        Ok(if steps.is_empty() { base } else { Node::Path(base.into(), steps) })
    }

    fn base(&mut self) -> SqlResult<Node> {
        if self.accept("(") {
            let inner = self.expression(0)?;
            return self.expect(")").map(|()| inner);
        }
        match self.take(primary)? {
            Node::Current if !self.in_filter => {
                Err(SqlError::new(sqlstate::SYNTAX_ERROR, "@ is not allowed in root expressions"))
            }
            Node::Last if !self.in_subscript => {
                Err(SqlError::new(sqlstate::SYNTAX_ERROR, "LAST is allowed only in array subscripts"))
            }
            node => Ok(node),
        }
    }

    fn step(&mut self) -> SqlResult<Option<Step>> {
        let (in_filter, in_subscript) = (self.in_filter, self.in_subscript);
        let step = if self.accept(".") {
            self.member()?
        } else if self.accept("?") {
            self.in_filter = true;
            Step::Filter(*self.parenthesized(true)?)
        } else if self.accept("[") {
            self.in_subscript = true;
            let step = if self.accept("*") { Step::Elements } else { self.subscripts()? };
            self.expect("]").map(|()| step)?
        } else {
            return Ok(None);
        };
        (self.in_filter, self.in_subscript) = (in_filter, in_subscript);
        Ok(Some(step))
    }

    fn subscripts(&mut self) -> SqlResult<Step> {
        let mut list = Vec::new();
        while list.is_empty() || self.accept(",") {
            let from = *self.operand(ADDITION, false)?;
            list.push((from, if self.accept("to") { Some(*self.operand(ADDITION, false)?) } else { None }));
        }
        Ok(Step::Subscripts(list))
    }

    /// What follows a dot.
    fn member(&mut self) -> SqlResult<Step> {
        if self.accept("*") {
            return Ok(Step::Members);
        }
        if self.accept("**") {
            if !self.accept("{") {
                return Ok(Step::Descendants(0, LAST_LEVEL));
            }
            let from = self.level()?;
            let to = if self.accept("to") { self.level()? } else { from };
            return self.expect("}").map(|()| Step::Descendants(from, to));
        }
        if matches!(self.tokens.get(1), Some((Token::Symbol("("), _)))
            && let Some(name) = METHODS.into_iter().find(|name| self.accept(name))
        {
            self.expect("(")?;
            self.has_datetimes |= name == "datetime";
            let argument = if name == "datetime" { self.string().ok() } else { None };
            return self.expect(")").map(|()| Step::Method(name, argument));
        }
        if matches!(self.tokens.get(1), Some((Token::Symbol("("), _)))
            && let Some((name, most)) = CONVERSIONS.into_iter().find(|(name, _)| self.accept(name))
        {
            return self.conversion(name, most);
        }
        self.take(
            |token| if let Token::Word(key) | Token::String(key) = token { Some(Step::Key(key.clone())) } else { None },
        )
    }

    fn conversion(&mut self, name: &'static str, most: usize) -> SqlResult<Step> {
        self.has_datetimes |= name == "date" || name.starts_with("time");
        self.expect("(")?;
        let mut modifiers = Vec::new();
        while !self.accept(")") {
            if modifiers.len() == most || !modifiers.is_empty() && !self.accept(",") {
                return Err(self.error());
            }
            let sign = if name == "decimal" && !self.accept("+") && self.accept("-") { -1 } else { 1 };
            let value: i32 =
                self.take(|token| if let Token::Number(it) = token { it.to_string().parse().ok() } else { None })?;
            modifiers.push(sign * value);
        }
        Ok(Step::Conversion(name, modifiers))
    }

    fn level(&mut self) -> SqlResult<u32> {
        if self.accept("last") {
            return Ok(LAST_LEVEL);
        }
        self.take(|token| if let Token::Number(level) = token { level.to_string().parse().ok() } else { None })
    }
}

fn primary(token: &Token) -> Option<Node> {
    Some(match token {
        Token::Number(number) => Node::Literal(Jsonb::Number(number.clone())),
        Token::String(text) => Node::Literal(Jsonb::String(text[..].into())),
        Token::Variable(name) => Node::Variable(name.clone()),
        Token::Symbol("$") => Node::Root,
        Token::Symbol("@") => Node::Current,
        Token::Word(word) if word == "null" => Node::Literal(Jsonb::Null),
        Token::Word(word) if word.eq_ignore_ascii_case("last") => Node::Last,
        Token::Word(word) => Node::Literal(Jsonb::Bool(word.parse().ok()?)),
        Token::Symbol(_) => return None,
    })
}

pub fn compile_regex(pattern: &str, flags: &str) -> SqlResult<Arc<Regex>> {
    if let Some(flag) = flags.chars().find(|flag| !"ismxq".contains(*flag)) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid input syntax for type jsonpath")
            .with_detail(format!("Unrecognized flag character \"{flag}\" in LIKE_REGEX predicate.")));
    }
    let mode = match (flags.contains('s'), flags.contains('m')) {
        _ if flags.contains('q') => 'q',
        _ if flags.contains('x') => {
            let message = "XQuery \"x\" flag (expanded regular expressions) is not implemented";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        (true, true) => 'w',
        (true, false) => 's',
        (false, true) => 'n',
        (false, false) => 'p',
    };
    let mut options = Options::ignoring_case(flags.contains('i'));
    options.apply_flag(mode);
    Regex::new(pattern, options)
}
