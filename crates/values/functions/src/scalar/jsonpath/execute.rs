//! The evaluation of a path. Each node passes its items to a sink, one at a time, so that no subdocument is copied.

use sqlstate::{ErrorKind, SqlError, SqlResult};
use std::cell::{OnceCell, RefCell};
use types::cancel::Progress;
use types::modules::jsonpath::{JsonPath, LAST_LEVEL, Node, Step, compile_regex};
use types::regular::Matcher;
use types::table::StaticMap;
use types::{Datum, EvalContext, Jsonb, Numeric, SqlType};

use super::datetime::Datetime;
use super::item::Item::{self, Json};
use super::item::OwnedItem;

type Sink<'s> = &'s mut dyn FnMut(Item<'_>) -> SqlResult<()>;

/// Bounds the memory of a path that multiplies its items, such as `$.**.**`.
const RESULT_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Copy)]
pub(super) struct Evaluation<'a> {
    root: &'a Jsonb,
    current: Item<'a>,
    variables: Variables<'a>,
    /// The value of `last`.
    last_index: i64,
    /// Arrays are unwrapped, and other values wrapped, where a step needs it.
    lax: bool,
    /// A step that does not apply yields nothing. That holds in lax mode, and after `.**`.
    ignores_mismatches: bool,
    /// Values with and without a time zone can be compared, in the session's time zone.
    uses_zone: bool,
    /// The ids of the document's objects for `.keyvalue()`, by address.
    object_ids: &'a OnceCell<StaticMap<*const Jsonb, i64>>,
    ctx: &'a EvalContext<'a>,
    advance: &'a dyn Fn() -> SqlResult<()>,
}

#[derive(Clone, Copy)]
pub(super) enum Variables<'a> {
    /// Under the operators `@?` and `@@`.
    AllNull,
    Object(&'a Jsonb),
    Passed(&'a [(&'a str, OwnedItem)]),
}

/// Data exceptions make a predicate unknown, and end a silent evaluation. Other errors always surface.
pub(super) fn is_suppressible(error: &SqlError) -> bool {
    error.kind() == ErrorKind::Data
}

/// A sink that copies its items.
fn collector(items: &mut Vec<OwnedItem>) -> impl FnMut(Item<'_>) -> SqlResult<()> {
    let mut bytes = 0;
    move |item| {
        bytes += size_of::<Jsonb>() + item.heap_bytes();
        if bytes > RESULT_BYTES_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "jsonpath result is too large"));
        }
        items.push(item.owned());
        Ok(())
    }
}

impl Evaluation<'_> {
    /// `items` keeps what was found before an error.
    pub fn run(
        path: &JsonPath,
        root: &Jsonb,
        variables: Variables<'_>,
        uses_zone: bool,
        ctx: &EvalContext<'_>,
        items: &mut Vec<OwnedItem>,
    ) -> SqlResult<()> {
        let (lax, progress) = (!path.strict, RefCell::new(Progress::new(ctx)));
        let advance = &|| progress.borrow_mut().advance(16);
        let evaluation = Evaluation {
            root,
            current: Json(root),
            variables,
            last_index: 0,
            lax,
            ignores_mismatches: lax,
            uses_zone,
            object_ids: &OnceCell::new(),
            ctx,
            advance,
        };
        let outcome = evaluation.node(&path.root, &mut collector(items));
        if evaluation.object_ids.get().is_some_and(|ids| ids.len() < count_objects(root)) {
            // Objects within a part that occurs twice have one address, but need different ids.
            items.clear();
            return Evaluation::run(path, &without_sharing(root), variables, uses_zone, ctx, items);
        }
        outcome
    }

    fn node(&self, node: &Node, sink: Sink<'_>) -> SqlResult<()> {
        match node {
            Node::Literal(value) => sink(Json(value)),
            Node::Root => sink(Json(self.root)),
            Node::Current => sink(self.current),
            Node::Last => sink(Json(&Jsonb::Number(self.last_index.into()))),
            Node::Variable(name) => {
                let null = Jsonb::Null;
                let value = match self.variables {
                    Variables::AllNull => Some(Json(&null)),
                    Variables::Object(object) => object.field(name).map(Json),
                    Variables::Passed(list) => {
                        list.iter().find(|(other, _)| *other == name.as_str()).map(|(_, item)| item.borrowed())
                    }
                };
                let missing = || {
                    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("could not find jsonpath variable \"{name}\""))
                };
                sink(value.ok_or_else(missing)?)
            }
            Node::Path(base, steps) => self.node(base, &mut |item| self.steps(item, steps, sink)),
            Node::Sign(sign, operand) => self.unwrapped(operand)?.iter().try_for_each(|item| match item {
                OwnedItem::Json(Jsonb::Number(number)) => {
                    sink(Json(&Jsonb::Number(if *sign == "-" { number.neg() } else { number.clone() })))
                }
                _ => {
                    let message = format!("operand of unary jsonpath operator {sign} is not a numeric value");
                    Err(SqlError::new(sqlstate::SQL_JSON_NUMBER_NOT_FOUND, message))
                }
            }),
            Node::Binary(operator, left, right) if !node.is_predicate() => {
                sink(Json(&Jsonb::Number(self.arithmetic(operator, left, right)?)))
            }
            predicate => sink(Json(&self.predicate(predicate)?.map_or(Jsonb::Null, Jsonb::Bool))),
        }
    }

    /// The items of a node. In lax mode, arrays are replaced by their elements.
    fn unwrapped(&self, node: &Node) -> SqlResult<Vec<OwnedItem>> {
        let mut items = Vec::new();
        {
            let mut collect = collector(&mut items);
            self.node(node, &mut |item| item.elements(self.lax).try_for_each(&mut collect))?;
        }
        Ok(items)
    }

    fn arithmetic(&self, operator: &str, left: &Node, right: &Node) -> SqlResult<Numeric> {
        let operand = |node, side: &str| match &self.unwrapped(node)?[..] {
            [OwnedItem::Json(Jsonb::Number(number))] => Ok(number.clone()),
            _ => {
                let message = format!("{side} operand of jsonpath operator {operator} is not a single numeric value");
                Err(SqlError::new(sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED, message))
            }
        };
        let (a, b) = (operand(left, "left")?, operand(right, "right")?);
        match operator {
            "+" => a.add(&b),
            "-" => a.sub(&b),
            "*" => a.mul(&b),
            "/" => a.div(&b),
            _ => a.rem(&b),
        }
    }

    fn steps(&self, item: Item<'_>, steps: &[Step], sink: Sink<'_>) -> SqlResult<()> {
        (self.advance)()?;
        let Some((step, rest)) = steps.split_first() else { return sink(item) };
        let next = Evaluation {
            ignores_mismatches: self.ignores_mismatches || matches!(step, Step::Descendants(..)),
            ..*self
        };
        let takes_arrays = matches!(
            step,
            Step::Elements | Step::Subscripts(_) | Step::Descendants(..) | Step::Method("size" | "type", _)
        );
        let mut targets = item.elements(self.lax && !takes_arrays);
        targets.try_for_each(|target| self.step(target, step, &mut |found| next.steps(found, rest, sink)))
    }

    fn mismatch(&self, state: &'static str, message: impl Into<String>) -> SqlResult<()> {
        if self.ignores_mismatches { Ok(()) } else { Err(SqlError::new(state, message)) }
    }

    fn step(&self, item: Item<'_>, step: &Step, sink: Sink<'_>) -> SqlResult<()> {
        let is_array = self.lax || item.is_array();
        match (step, item) {
            (Step::Key(key), Json(object @ Jsonb::Object(_))) => match object.field(key) {
                Some(member) => sink(Json(member)),
                None => self.mismatch(
                    sqlstate::SQL_JSON_MEMBER_NOT_FOUND,
                    format!("JSON object does not contain key \"{key}\""),
                ),
            },
            (Step::Key(_), _) => self.mismatch(
                sqlstate::SQL_JSON_MEMBER_NOT_FOUND,
                "jsonpath member accessor can only be applied to an object",
            ),
            (Step::Members, Json(Jsonb::Object(pairs))) => pairs.iter().try_for_each(|(_, member)| sink(Json(member))),
            (Step::Members, _) => self.mismatch(
                sqlstate::SQL_JSON_OBJECT_NOT_FOUND,
                "jsonpath wildcard member accessor can only be applied to an object",
            ),
            (Step::Elements, _) if is_array => item.elements(true).try_for_each(sink),
            (Step::Elements, _) => self.mismatch(
                sqlstate::SQL_JSON_ARRAY_NOT_FOUND,
                "jsonpath wildcard array accessor can only be applied to an array",
            ),
            (Step::Subscripts(list), _) if is_array => {
                list.iter().try_for_each(|(from, to)| self.slice(item, from, to.as_ref(), sink))
            }
            (Step::Subscripts(_), _) => self.mismatch(
                sqlstate::SQL_JSON_ARRAY_NOT_FOUND,
                "jsonpath array accessor can only be applied to an array",
            ),
            (Step::Descendants(from, to), Json(value)) => descend(value, 0, (*from, *to), sink),
            (Step::Descendants(0, _), _) => sink(item),
            (Step::Descendants(..), _) => Ok(()),
            (Step::Filter(predicate), _) => match (Evaluation { current: item, ..*self }).predicate(predicate)? {
                Some(true) => sink(item),
                _ => Ok(()),
            },
            (Step::Method("size", _), _) if is_array => {
                sink(Json(&Jsonb::Number((item.elements(true).len() as i64).into())))
            }
            (Step::Method("size", _), _) => self.mismatch(
                sqlstate::SQL_JSON_ARRAY_NOT_FOUND,
                "jsonpath item method .size() can only be applied to an array",
            ),
            (Step::Conversion(name, modifiers), _) => match Datetime::type_of_method(name) {
                Some(ty) => {
                    let Json(Jsonb::String(text)) = item else {
                        let message = format!("jsonpath item method .{name}() can only be applied to a string");
                        return Err(SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, message));
                    };
                    let ty = ty.with_typmod(modifiers.first().map_or(-1, |precision| 6.min(*precision)));
                    sink(Item::Datetime(&Datetime::parse_as(text, name, ty, self.uses_zone, self.ctx)?))
                }
                None => sink(Json(&super::conversions::convert(name, modifiers, item, self.ctx)?)),
            },
            (Step::Method(name, argument), _) => self.method(name, argument.as_deref(), item, sink),
        }
    }

    fn slice(&self, array: Item<'_>, from: &Node, to: Option<&Node>, sink: Sink<'_>) -> SqlResult<()> {
        let last_index = array.elements(true).len() as i64 - 1;
        let invalid = |problem: &str| {
            SqlError::new(sqlstate::INVALID_SQL_JSON_SUBSCRIPT, format!("jsonpath array subscript is {problem}"))
        };
        let index = |node| {
            let mut items = Vec::new();
            Evaluation { last_index, ..*self }.node(node, &mut collector(&mut items))?;
            let [OwnedItem::Json(Jsonb::Number(number))] = &items[..] else {
                return Err(invalid("not a single numeric value"));
            };
            number.trunc(0)?.to_i32().map(i64::from).map_err(|_| invalid("out of integer range"))
        };
        let from = index(from)?;
        let to = to.map_or(Ok(from), index)?;
        if !self.ignores_mismatches && (from < 0 || from > to || to > last_index) {
            return Err(invalid("out of bounds"));
        }
        (from.max(0)..=to.min(last_index)).try_for_each(|index| sink(array.element(index as usize)))
    }

    fn method(&self, name: &str, argument: Option<&str>, item: Item<'_>, sink: Sink<'_>) -> SqlResult<()> {
        let needs = |state, operand: &str| {
            Err(SqlError::new(state, format!("jsonpath item method .{name}() can only be applied to {operand}")))
        };
        match (name, item) {
            ("type", Json(value)) => sink(Json(&Jsonb::String(value.type_name().into()))),
            ("type", Item::Datetime(value)) => sink(Json(&Jsonb::String(value.type_name().into()))),
            ("abs", Json(Jsonb::Number(number))) => sink(Json(&Jsonb::Number(number.abs()))),
            ("floor", Json(Jsonb::Number(number))) => sink(Json(&Jsonb::Number(number.floor()?))),
            ("ceiling", Json(Jsonb::Number(number))) => sink(Json(&Jsonb::Number(number.ceil()?))),
            ("double", Json(Jsonb::Number(number))) if number.to_f64().is_ok() => sink(item),
            ("double", Json(Jsonb::Number(_))) => Err(SqlError::new(
                sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                "numeric argument of jsonpath item method .double() is out of range for type double precision",
            )),
            ("double", Json(Jsonb::String(text))) => match Datum::parse(text, SqlType::FLOAT8, self.ctx) {
                Ok(Datum::Float8(value)) if value.is_finite() => sink(Json(&Jsonb::Number(Numeric::from_f64(value)))),
                _ => Err(SqlError::new(
                    sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                    "string argument of jsonpath item method .double() is not a valid representation of a double precision number",
                )),
            },
            ("double", _) => needs(sqlstate::NON_NUMERIC_SQL_JSON_ITEM, "a string or numeric value"),
            ("keyvalue", Json(object @ Jsonb::Object(pairs))) => {
                let ids = self.object_ids.get_or_init(|| object_ids(self.root));
                let id = Jsonb::Number(ids.get(&std::ptr::from_ref(object)).copied().unwrap_or(-1).into());
                pairs.iter().try_for_each(|(key, value)| {
                    let members = [("id", id.clone()), ("key", Jsonb::String(key.clone())), ("value", value.clone())];
                    sink(Json(&Jsonb::object(members.map(|(name, value)| (name.into(), value)).into())))
                })
            }
            ("keyvalue", _) => needs(sqlstate::SQL_JSON_OBJECT_NOT_FOUND, "an object"),
            ("datetime", Json(Jsonb::String(text))) => sink(Item::Datetime(&Datetime::parse(text, argument)?)),
            ("datetime", _) => needs(sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, "a string"),
            _ => needs(sqlstate::NON_NUMERIC_SQL_JSON_ITEM, "a numeric value"),
        }
    }

    /// `None` is unknown.
    fn predicate(&self, node: &Node) -> SqlResult<Option<bool>> {
        match self.fallible_predicate(node) {
            Err(error) if is_suppressible(&error) => Ok(None),
            result => result,
        }
    }

    fn fallible_predicate(&self, node: &Node) -> SqlResult<Option<bool>> {
        match node {
            Node::Binary(operator @ ("&&" | "||"), left, right) => {
                let (decisive, left) = (Some(*operator == "||"), self.predicate(left)?);
                let right = if left == decisive { left } else { self.predicate(right)? };
                Ok(if right == decisive { right } else { left.and(right) })
            }
            Node::Binary(operator, left, right) => {
                let (left, right) = (self.unwrapped(left)?, self.unwrapped(right)?);
                self.any(
                    left.iter()
                        .flat_map(|a| right.iter().map(move |b| self.compare(operator, a.borrowed(), b.borrowed()))),
                )
            }
            Node::LikeRegex { text, pattern, flags } => {
                let regex = compile_regex(pattern, flags)?;
                self.any(self.unwrapped(text)?.iter().map(|item| match item {
                    OwnedItem::Json(Jsonb::String(text)) => Matcher::new(&regex, text, self.ctx)?.is_match().map(Some),
                    _ => Ok(None),
                }))
            }
            Node::Not(operand) => Ok(self.predicate(operand)?.map(|value| !value)),
            Node::IsUnknown(operand) => Ok(Some(self.predicate(operand)?.is_none())),
            Node::Exists(operand) => {
                let mut found = false;
                match self.node(operand, &mut |_| {
                    found = true;
                    Ok(())
                }) {
                    Err(error) if !(self.lax && found && is_suppressible(&error)) => Err(error),
                    _ => Ok(Some(found)),
                }
            }
            other => unreachable!("the parser accepts only predicates here: {other:?}"),
        }
    }

    /// In lax mode one true result outweighs unknown ones; in strict mode it is the reverse.
    fn any(&self, results: impl Iterator<Item = SqlResult<Option<bool>>>) -> SqlResult<Option<bool>> {
        let (decisive, mut outcome) = (self.lax.then_some(true), Some(false));
        for result in results {
            (self.advance)()?;
            match result? {
                result if result == decisive => return Ok(result),
                Some(false) => {}
                result => outcome = result,
            }
        }
        Ok(outcome)
    }

    /// Only scalars of one type have an order. Null differs from everything else.
    fn compare(&self, operator: &str, a: Item<'_>, b: Item<'_>) -> SqlResult<Option<bool>> {
        use Jsonb::{Bool, Null, Number};
        let order = match (a, b) {
            (Json(Jsonb::String(text)), Json(Jsonb::String(prefix))) if operator == "starts with" => {
                return Ok(Some(text.starts_with(&**prefix)));
            }
            _ if operator == "starts with" => None,
            (Json(Null), Json(Null)) => Some(std::cmp::Ordering::Equal),
            (Json(Null), _) | (_, Json(Null)) => return Ok(Some(operator == "!=")),
            (Json(a), Json(b)) => {
                matches!((a, b), (Bool(_), Bool(_)) | (Number(_), Number(_)) | (Jsonb::String(_), Jsonb::String(_)))
                    .then(|| a.cmp(b))
            }
            (Item::Datetime(a), Item::Datetime(b)) => a.compare(b, self.uses_zone, self.ctx)?,
            _ => None,
        };
        Ok(order.map(|order| match operator {
            "==" => order.is_eq(),
            "!=" => order.is_ne(),
            "<" => order.is_lt(),
            "<=" => order.is_le(),
            ">" => order.is_gt(),
            _ => order.is_ge(),
        }))
    }
}

fn children(item: &Jsonb) -> impl Iterator<Item = &Jsonb> {
    let elements = if let Jsonb::Array(elements) = item { &elements[..] } else { &[] };
    let pairs = if let Jsonb::Object(pairs) = item { &pairs[..] } else { &[] };
    elements.iter().chain(pairs.iter().map(|(_, member)| member))
}

/// `.**{last}` yields the scalars below the item.
fn descend(item: &Jsonb, level: u32, (from, to): (u32, u32), sink: Sink<'_>) -> SqlResult<()> {
    if level >= from
        || (from, to) == (LAST_LEVEL, LAST_LEVEL) && level > 0 && !matches!(item, Jsonb::Array(_) | Jsonb::Object(_))
    {
        sink(Json(item))?;
    }
    children(item).filter(|_| level < to).try_for_each(|child| descend(child, level + 1, (from, to), sink))
}

fn count_objects(item: &Jsonb) -> usize {
    usize::from(matches!(item, Jsonb::Object(_))) + children(item).map(count_objects).sum::<usize>()
}

fn without_sharing(item: &Jsonb) -> Jsonb {
    interrupt::checkpoint();
    match item {
        Jsonb::Array(elements) => Jsonb::Array(elements.iter().map(without_sharing).collect()),
        Jsonb::Object(pairs) => {
            Jsonb::Object(pairs.iter().map(|(key, value)| (key.clone(), without_sharing(value))).collect())
        }
        scalar => scalar.clone(),
    }
}

/// The id of an object is the number of values that precede it in the document.
fn object_ids(root: &Jsonb) -> StaticMap<*const Jsonb, i64> {
    fn visit(item: &Jsonb, count: &mut i64, ids: &mut StaticMap<*const Jsonb, i64>) {
        if matches!(item, Jsonb::Object(_)) {
            ids.insert(std::ptr::from_ref(item), *count);
        }
        *count += 1;
        children(item).for_each(|child| visit(child, count, ids));
    }
    let mut ids = StaticMap::default();
    visit(root, &mut 0, &mut ids);
    ids
}
