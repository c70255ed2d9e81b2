//! The syntax tree of a path, and its canonical text.

use std::fmt::{self, Display, Formatter};

use crate::Jsonb;
use crate::json::escape_into;

#[derive(Debug)]
pub struct JsonPath {
    pub strict: bool,
    pub root: Node,
    /// The length of the source text, as a measure of the size of the tree.
    pub text_bytes: usize,
    /// It makes dates or times, so its result may depend on the time zone.
    pub has_datetimes: bool,
}

#[derive(Debug)]
pub enum Node {
    Literal(Jsonb),
    /// `$`
    Root,
    /// `@`
    Current,
    /// `last`, within a subscript.
    Last,
    Variable(String),
    Path(Box<Node>, Vec<Step>),
    /// A unary `+` or `-`.
    Sign(&'static str, Box<Node>),
    /// An arithmetic, comparison or logical operator, or `starts with`, by its canonical spelling.
    Binary(&'static str, Box<Node>, Box<Node>),
    Not(Box<Node>),
    IsUnknown(Box<Node>),
    Exists(Box<Node>),
    LikeRegex {
        text: Box<Node>,
        pattern: String,
        flags: String,
    },
}

#[derive(Debug)]
pub enum Step {
    Key(String),
    /// `.*`
    Members,
    /// `[*]`
    Elements,
    /// `[1, 2 to last]`
    Subscripts(Vec<(Node, Option<Node>)>),
    /// `.**{from to to}`; `LAST_LEVEL` is `last`.
    Descendants(u32, u32),
    Filter(Node),
    /// By name. Only `datetime` has an argument.
    Method(&'static str, Option<String>),
    /// A method that converts to an SQL type, with the modifiers of that type.
    Conversion(&'static str, Vec<i32>),
}

pub const LAST_LEVEL: u32 = u32::MAX;
pub(super) const METHODS: [&str; 8] = ["abs", "ceiling", "datetime", "double", "floor", "keyvalue", "size", "type"];

/// With the number of arguments that each may have.
pub(super) const CONVERSIONS: [(&str, usize); 11] = [
    ("bigint", 0),
    ("boolean", 0),
    ("date", 0),
    ("decimal", 2),
    ("integer", 0),
    ("number", 0),
    ("string", 0),
    ("time", 1),
    ("time_tz", 1),
    ("timestamp", 1),
    ("timestamp_tz", 1),
];

pub(super) const COMPARISON: u8 = 2;
pub(super) const ADDITION: u8 = 3;
pub(super) const UNARY: u8 = 5;
const PRIMARY: u8 = 6;

/// The precedence of a binary operator.
pub(super) fn precedence(operator: &str) -> Option<u8> {
    Some(match operator {
        "||" => 0,
        "&&" => 1,
        "==" | "!=" | "<" | "<=" | ">" | ">=" | "starts with" => COMPARISON,
        "+" | "-" => ADDITION,
        "*" | "/" | "%" => 4,
        _ => return None,
    })
}

impl Node {
    /// Whether the node is true, false or unknown, and not a sequence of items.
    pub fn is_predicate(&self) -> bool {
        self.precedence() <= COMPARISON
            || matches!(self, Node::Not(_) | Node::IsUnknown(_) | Node::Exists(_) | Node::LikeRegex { .. })
    }

    fn precedence(&self) -> u8 {
        match self {
            Node::Binary(operator, ..) => precedence(operator).unwrap_or(PRIMARY),
            Node::Sign(..) => UNARY,
            _ => PRIMARY,
        }
    }

    /// The node in parentheses, unless it binds more tightly than an operator of precedence `outer`.
    fn within(&self, outer: u8) -> String {
        let is_operation = self.precedence() < PRIMARY || matches!(self, Node::LikeRegex { .. });
        if is_operation && self.precedence() <= outer { format!("({self})") } else { self.to_string() }
    }
}

impl Display for JsonPath {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.strict { "strict " } else { "" }, self.root.within(PRIMARY))
    }
}

impl Display for Node {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Node::Literal(value) => write!(f, "{value}"),
            Node::Root => f.write_str("$"),
            Node::Current => f.write_str("@"),
            Node::Last => f.write_str("last"),
            Node::Variable(name) => f.write_str("$").and_then(|()| escape_into(f, name)),
            Node::Path(base, steps) => {
                match &**base {
                    Node::Literal(Jsonb::Number(number)) => write!(f, "({number})")?,
                    base if base.is_predicate() => write!(f, "({base})")?,
                    base => f.write_str(&base.within(PRIMARY))?,
                }
                steps.iter().try_for_each(|step| write!(f, "{step}"))
            }
            Node::Sign(sign, operand) => write!(f, "{sign}{}", operand.within(UNARY)),
            Node::Binary(operator, left, right) => {
                write!(f, "{} {operator} {}", left.within(self.precedence()), right.within(self.precedence()))
            }
            Node::Not(operand) => write!(f, "!({operand})"),
            Node::IsUnknown(operand) => write!(f, "({operand}) is unknown"),
            Node::Exists(operand) => write!(f, "exists ({operand})"),
            Node::LikeRegex { text, pattern, flags } => {
                write!(f, "{} like_regex ", text.within(PRIMARY))?;
                escape_into(f, pattern)?;
                if flags.is_empty() { Ok(()) } else { write!(f, " flag \"{flags}\"") }
            }
        }
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let level = |level: &u32| if *level == LAST_LEVEL { "last".to_owned() } else { level.to_string() };
        let subscript =
            |(from, to): &(Node, Option<Node>)| to.as_ref().map_or(from.to_string(), |to| format!("{from} to {to}"));
        match self {
            Step::Key(key) => f.write_str(".").and_then(|()| escape_into(f, key)),
            Step::Members => f.write_str(".*"),
            Step::Elements => f.write_str("[*]"),
            Step::Subscripts(list) => write!(f, "[{}]", list.iter().map(subscript).collect::<Vec<_>>().join(",")),
            Step::Descendants(0, LAST_LEVEL) => f.write_str(".**"),
            Step::Descendants(from, to) if from == to => write!(f, ".**{{{}}}", level(from)),
            Step::Descendants(from, to) => write!(f, ".**{{{} to {}}}", level(from), level(to)),
            Step::Filter(predicate) => write!(f, "?({predicate})"),
            Step::Conversion(name, modifiers) => {
                write!(f, ".{name}({})", modifiers.iter().map(i32::to_string).collect::<Vec<_>>().join(","))
            }
            Step::Method(name, argument) => {
                write!(f, ".{name}(")?;
                argument.iter().try_for_each(|argument| escape_into(f, argument))?;
                f.write_str(")")
            }
        }
    }
}
