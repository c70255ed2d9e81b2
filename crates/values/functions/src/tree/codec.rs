//! The binary format of expressions, for the catalog and for push-down programs.
//!
//! A node is a tag, its attributes, and its operands. Tags and attribute orders never change; a new kind of node takes a
//! new tag. Functions and types are named by OID.

use std::sync::Arc;

use types::stored::{self, Malformed, put_uint, take_count, take_u8, take_uint};
use types::{CastMethod, Collation, FunctionId, Oid, SqlType, Volatility};

use super::{Domain, Expr, Quantifier, Routine, SliceBounds};

const VERSION: u8 = 1;
const DEPTH_MAX: u32 = 1500;

/// Replaces the modifier of a record type, which is valid only in this process. The columns follow.
const COLUMNS_FOLLOW: i64 = -2;

const CAST_METHODS: [CastMethod; 4] = [CastMethod::Relabel, CastMethod::Function, CastMethod::InOut, CastMethod::Array];
const VOLATILITIES: [Volatility; 3] = [Volatility::Immutable, Volatility::Stable, Volatility::Volatile];
const TRUTH_VALUES: [Option<bool>; 3] = [Some(false), Some(true), None];

mod tag {
    pub const CONST: u8 = 1;
    pub const COLUMN: u8 = 2;
    pub const PARAM: u8 = 3;
    pub const CALL: u8 = 4;
    pub const CAST: u8 = 5;
    pub const AND: u8 = 6;
    pub const OR: u8 = 7;
    pub const NOT: u8 = 8;
    pub const IS_NULL: u8 = 9;
    pub const IS_BOOL: u8 = 10;
    pub const IS_DISTINCT: u8 = 11;
    pub const CASE: u8 = 12;
    pub const COALESCE: u8 = 13;
    pub const ANY_ALL: u8 = 14;
    pub const IN_LIST: u8 = 15;
    pub const ROUTINE: u8 = 16;
    pub const COLLATE: u8 = 17;
    pub const CHECK_DOMAIN: u8 = 18;
    pub const LET: u8 = 19;
    pub const NULL_IF: u8 = 20;
    pub const EXTREME: u8 = 21;
    pub const ARRAY: u8 = 22;
    pub const ROW: u8 = 23;
    pub const FIELD: u8 = 24;
    pub const SUBSCRIPT: u8 = 25;
    pub const SLICE: u8 = 26;
    pub const SET_ELEMENT: u8 = 27;
    pub const SET_SLICE: u8 = 28;
    pub const SET_FIELD: u8 = 29;
    /// Like `ROUTINE`, after the positions of the omitted arguments.
    pub const ROUTINE_WITH_DEFAULTS: u8 = 40;
    /// Like `LET`.
    pub const LET_EACH_ELEMENT: u8 = 41;
}

impl Expr {
    /// The stored form. It omits the constraints of domains, which can change while the expression is stored.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put(&mut out, self);
        out
    }

    /// Reads what [`Expr::encode`] wrote. Call [`Expr::refresh`] before evaluating the result.
    pub fn decode(bytes: &[u8]) -> Result<Expr, Malformed> {
        let [VERSION, rest @ ..] = bytes else { return Err(Malformed) };
        let mut input = rest;
        let expr = take(&mut input)?;
        if input.is_empty() { Ok(expr) } else { Err(Malformed) }
    }
}

pub fn put(out: &mut Vec<u8>, expr: &Expr) {
    Writer(out).expr(expr);
}

pub fn take(input: &mut &[u8]) -> Result<Expr, Malformed> {
    Reader { input, depth: 0 }.expr()
}

struct Writer<'a>(&'a mut Vec<u8>);

impl Writer<'_> {
    fn expr(&mut self, expr: &Expr) -> &mut Self {
        match expr {
            Expr::Const { value: types::Datum::Oid(oid), ty: SqlType::REGTYPE } => {
                stored::put(self.byte(tag::CONST).ty(SqlType::REGTYPE).0, &types::Datum::Oid(Oid(*oid).stored()));
                self
            }
            Expr::Const { value, ty } => {
                stored::put(self.byte(tag::CONST).ty(*ty).0, value);
                self
            }
            Expr::Column { index, ty } => self.byte(tag::COLUMN).index(*index).ty(*ty),
            Expr::Param { index, ty } => self.byte(tag::PARAM).index(*index).ty(*ty),
            Expr::Call { function, args, ty } => self.byte(tag::CALL).oid(function.0).ty(*ty).list(args),
            Expr::Routine { routine, args, ty } => {
                let omitted: Vec<usize> = (0..args.len()).filter(|position| routine.omits(*position)).collect();
                let out = match omitted.len() {
                    0 => self.byte(tag::ROUTINE),
                    count => self.byte(tag::ROUTINE_WITH_DEFAULTS).index(count),
                };
                omitted.into_iter().fold(out, Writer::index).oid(routine.oid.0).text(&routine.name);
                self.choice(&VOLATILITIES, routine.volatility, routine.strict).ty(*ty).list(args)
            }
            Expr::Cast { arg, method, ty, explicit } => {
                self.byte(tag::CAST).ty(*ty).choice(&CAST_METHODS, *method, *explicit).expr(arg)
            }
            Expr::Collate { arg, ty } => self.byte(tag::COLLATE).ty(*ty).expr(arg),
            Expr::CheckDomain { arg, domain, each_element } => {
                self.byte(tag::CHECK_DOMAIN).oid(domain.oid.0).text(&domain.name).ty(domain.base);
                self.flag(*each_element).expr(arg)
            }
            Expr::And(list) => self.byte(tag::AND).list(list),
            Expr::Or(list) => self.byte(tag::OR).list(list),
            Expr::Not(arg) => self.byte(tag::NOT).expr(arg),
            Expr::IsNull { arg, negated } => self.byte(tag::IS_NULL).flag(*negated).expr(arg),
            Expr::IsBool { arg, value, negated } => {
                self.byte(tag::IS_BOOL).choice(&TRUTH_VALUES, *value, *negated).expr(arg)
            }
            Expr::IsDistinct { left, right, equals, negated } => {
                self.byte(tag::IS_DISTINCT).flag(*negated).oid(equals.0).expr(left).expr(right)
            }
            Expr::Case { whens, otherwise, ty } => {
                self.byte(tag::CASE).ty(*ty).index(whens.len());
                whens.iter().fold(self, |out, (when, then)| out.expr(when).expr(then)).optional(otherwise.as_deref())
            }
            Expr::Let { slot, value, body, each_element } => self
                .byte(if *each_element { tag::LET_EACH_ELEMENT } else { tag::LET })
                .index(*slot)
                .expr(value)
                .expr(body),
            Expr::Coalesce { args, ty } => self.byte(tag::COALESCE).ty(*ty).list(args),
            Expr::NullIf { left, right, equals, ty } => {
                self.byte(tag::NULL_IF).ty(*ty).oid(equals.0).expr(left).expr(right)
            }
            Expr::Extreme { args, greatest, ty } => self.byte(tag::EXTREME).ty(*ty).flag(*greatest).list(args),
            // The format does not record that an array is sorted.
            Expr::AnyAll { left, array, operator, quantifier } => {
                self.byte(tag::ANY_ALL).flag(*quantifier == Quantifier::All).oid(operator.0).expr(left).expr(array)
            }
            Expr::InList { left, list, equals, negated } => {
                self.byte(tag::IN_LIST).flag(*negated).oid(equals.0).expr(left).list(list)
            }
            Expr::Array { elements, ty } => self.byte(tag::ARRAY).ty(*ty).list(elements),
            Expr::Row { fields, ty } => self.byte(tag::ROW).ty(*ty).list(fields),
            Expr::Field { arg, index, ty } => self.byte(tag::FIELD).ty(*ty).index(*index).expr(arg),
            Expr::Subscript { array, indexes, ty } => self.byte(tag::SUBSCRIPT).ty(*ty).expr(array).list(indexes),
            Expr::Slice { array, bounds, ty } => self.byte(tag::SLICE).ty(*ty).expr(array).bounds(bounds),
            Expr::SetElement { container, indexes, value } => {
                self.byte(tag::SET_ELEMENT).expr(container).list(indexes).expr(value)
            }
            Expr::SetSlice { array, bounds, value } => self.byte(tag::SET_SLICE).expr(array).bounds(bounds).expr(value),
            Expr::SetField { row, index, width, value } => {
                self.byte(tag::SET_FIELD).index(*index).index(*width).expr(row).expr(value)
            }
        }
    }

    fn byte(&mut self, byte: u8) -> &mut Self {
        self.0.push(byte);
        self
    }

    fn flag(&mut self, flag: bool) -> &mut Self {
        self.byte(u8::from(flag))
    }

    /// One byte for the position of `value` in `all`, and a flag.
    fn choice<T: PartialEq>(&mut self, all: &[T], value: T, flag: bool) -> &mut Self {
        let position = all.iter().position(|known| *known == value).expect("the list has every variant");
        self.byte((position as u8) << 1 | u8::from(flag))
    }

    fn index(&mut self, index: usize) -> &mut Self {
        put_uint(self.0, index as u64);
        self
    }

    fn oid(&mut self, oid: u32) -> &mut Self {
        put_uint(self.0, u64::from(oid));
        self
    }

    fn text(&mut self, text: &str) -> &mut Self {
        stored::put_body(self.0, text.as_bytes());
        self
    }

    /// The upper half of the first number is the collation, or 0 for the default.
    fn ty(&mut self, ty: SqlType) -> &mut Self {
        let collation = if ty.collation == Collation::DEFAULT { 0 } else { ty.collation.id().0 };
        put_uint(self.0, u64::from(collation) << 32 | u64::from(ty.oid.stored()));
        let Some(columns) = ty.element().unwrap_or(ty).record_columns() else {
            stored::put_int(self.0, i64::from(ty.typmod));
            return self;
        };
        stored::put_int(self.0, COLUMNS_FOLLOW);
        columns.iter().fold(self.index(columns.len()), |out, (name, ty)| out.text(name).ty(*ty))
    }

    fn list(&mut self, list: &[Expr]) -> &mut Self {
        list.iter().fold(self.index(list.len()), Writer::expr)
    }

    fn optional(&mut self, expr: Option<&Expr>) -> &mut Self {
        expr.into_iter().fold(self.flag(expr.is_some()), Writer::expr)
    }

    fn bounds(&mut self, bounds: &SliceBounds) -> &mut Self {
        self.index(bounds.len());
        bounds.iter().fold(self, |out, (lower, upper)| out.optional(lower.as_ref()).optional(upper.as_ref()))
    }
}

/// Struct fields are evaluated in the order in which they are written, which here is the order of the format.
struct Reader<'a, 'b> {
    input: &'a mut &'b [u8],
    depth: u32,
}

impl Reader<'_, '_> {
    fn expr(&mut self) -> Result<Expr, Malformed> {
        self.nested(Reader::node)
    }

    fn nested<T>(&mut self, read: fn(&mut Self) -> Result<T, Malformed>) -> Result<T, Malformed> {
        if self.depth >= DEPTH_MAX {
            return Err(Malformed);
        }
        self.depth += 1;
        let result = read(self);
        self.depth -= 1;
        result
    }

    fn node(&mut self) -> Result<Expr, Malformed> {
        Ok(match take_u8(self.input)? {
            tag::CONST => match (self.ty()?, stored::take(self.input)?) {
                (ty @ SqlType::REGTYPE, types::Datum::Oid(oid)) => {
                    Expr::Const { ty, value: types::Datum::Oid(Oid::from_stored(oid).0) }
                }
                (ty, value) => Expr::Const { ty, value },
            },
            tag::COLUMN => Expr::Column { index: self.number()?, ty: self.ty()? },
            tag::PARAM => Expr::Param { index: self.number()?, ty: self.ty()? },
            tag::CALL => Expr::Call { function: self.function()?, ty: self.ty()?, args: self.list()? },
            tag::ROUTINE => Expr::Routine { routine: self.routine()?, ty: self.ty()?, args: self.list()? },
            tag::ROUTINE_WITH_DEFAULTS => {
                Expr::Routine { routine: self.routine_with_defaults()?, ty: self.ty()?, args: self.list()? }
            }
            tag::CAST => {
                let (ty, (method, explicit)) = (self.ty()?, self.choice(&CAST_METHODS)?);
                Expr::Cast { arg: self.boxed()?, method, ty, explicit }
            }
            tag::COLLATE => Expr::Collate { ty: self.ty()?, arg: self.boxed()? },
            tag::CHECK_DOMAIN => {
                Expr::CheckDomain { domain: self.domain()?, each_element: self.flag()?, arg: self.boxed()? }
            }
            tag::AND => Expr::And(self.list()?),
            tag::OR => Expr::Or(self.list()?),
            tag::NOT => Expr::Not(self.boxed()?),
            tag::IS_NULL => Expr::IsNull { negated: self.flag()?, arg: self.boxed()? },
            tag::IS_BOOL => {
                let (value, negated) = self.choice(&TRUTH_VALUES)?;
                Expr::IsBool { arg: self.boxed()?, value, negated }
            }
            tag::IS_DISTINCT => Expr::IsDistinct {
                negated: self.flag()?,
                equals: self.function()?,
                left: self.boxed()?,
                right: self.boxed()?,
            },
            tag::CASE => Expr::Case {
                ty: self.ty()?,
                whens: self.repeated(|reader| Ok((reader.expr()?, reader.expr()?)))?,
                otherwise: self.optional()?.map(Box::new),
            },
            kind @ (tag::LET | tag::LET_EACH_ELEMENT) => Expr::Let {
                slot: self.number()?,
                value: self.boxed()?,
                body: self.boxed()?,
                each_element: kind == tag::LET_EACH_ELEMENT,
            },
            tag::COALESCE => Expr::Coalesce { ty: self.ty()?, args: self.list()? },
            tag::NULL_IF => {
                Expr::NullIf { ty: self.ty()?, equals: self.function()?, left: self.boxed()?, right: self.boxed()? }
            }
            tag::EXTREME => Expr::Extreme { ty: self.ty()?, greatest: self.flag()?, args: self.list()? },
            tag::ANY_ALL => Expr::AnyAll {
                quantifier: if self.flag()? { Quantifier::All } else { Quantifier::Any },
                operator: self.function()?,
                left: self.boxed()?,
                array: self.boxed()?,
            },
            tag::IN_LIST => Expr::InList {
                negated: self.flag()?,
                equals: self.function()?,
                left: self.boxed()?,
                list: self.list()?,
            },
            tag::ARRAY => Expr::Array { ty: self.ty()?, elements: self.list()? },
            tag::ROW => Expr::Row { ty: self.ty()?, fields: self.list()? },
            tag::FIELD => Expr::Field { ty: self.ty()?, index: self.number()?, arg: self.boxed()? },
            tag::SUBSCRIPT => Expr::Subscript { ty: self.ty()?, array: self.boxed()?, indexes: self.list()? },
            tag::SLICE => Expr::Slice { ty: self.ty()?, array: self.boxed()?, bounds: self.bounds()? },
            tag::SET_ELEMENT => {
                Expr::SetElement { container: self.boxed()?, indexes: self.list()?, value: self.boxed()? }
            }
            tag::SET_SLICE => Expr::SetSlice { array: self.boxed()?, bounds: self.bounds()?, value: self.boxed()? },
            tag::SET_FIELD => Expr::SetField {
                index: self.number()?,
                width: self.number()?,
                row: self.boxed()?,
                value: self.boxed()?,
            },
            _ => return Err(Malformed),
        })
    }

    fn flag(&mut self) -> Result<bool, Malformed> {
        Ok(take_u8(self.input)? != 0)
    }

    fn choice<T: Copy>(&mut self, all: &[T]) -> Result<(T, bool), Malformed> {
        let byte = take_u8(self.input)?;
        Ok((*all.get(usize::from(byte >> 1)).ok_or(Malformed)?, byte & 1 != 0))
    }

    fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Malformed> {
        T::try_from(take_uint(self.input)?).map_err(|_| Malformed)
    }

    fn function(&mut self) -> Result<FunctionId, Malformed> {
        self.number().map(FunctionId)
    }

    fn text(&mut self) -> Result<String, Malformed> {
        std::str::from_utf8(stored::take_body(self.input)?).map(str::to_owned).map_err(|_| Malformed)
    }

    fn ty(&mut self) -> Result<SqlType, Malformed> {
        let packed = take_uint(self.input)?;
        let typmod = match stored::take_int(self.input)? {
            COLUMNS_FOLLOW => {
                SqlType::record_of(self.repeated(|reader| Ok((reader.text()?.into(), reader.nested(Reader::ty)?)))?)
                    .typmod
            }
            typmod => i32::try_from(typmod).map_err(|_| Malformed)?,
        };
        Ok(SqlType {
            oid: Oid::from_stored(packed as u32),
            typmod,
            collation: Collation::from_oid(Oid((packed >> 32) as u32)),
        })
    }

    fn routine(&mut self) -> Result<Arc<Routine>, Malformed> {
        let (oid, name, (volatility, strict)) = (Oid(self.number()?), self.text()?, self.choice(&VOLATILITIES)?);
        Ok(Arc::new(Routine { oid, name, volatility, strict, aggregate_owner: None, omitted: 0 }))
    }

    fn routine_with_defaults(&mut self) -> Result<Arc<Routine>, Malformed> {
        let (positions, mut routine) = (self.repeated(Reader::number::<u32>)?, self.routine()?);
        for position in positions {
            Arc::make_mut(&mut routine).omitted |= 1_u128.checked_shl(position).ok_or(Malformed)?;
        }
        Ok(routine)
    }

    fn domain(&mut self) -> Result<Arc<Domain>, Malformed> {
        let (oid, name, base) = (Oid(self.number()?), self.text()?, self.ty()?);
        Ok(Arc::new(Domain { oid, name, base, not_null: false, checks: Vec::new(), is_known: false }))
    }

    fn boxed(&mut self) -> Result<Box<Expr>, Malformed> {
        self.expr().map(Box::new)
    }

    fn optional(&mut self) -> Result<Option<Expr>, Malformed> {
        if self.flag()? { self.expr().map(Some) } else { Ok(None) }
    }

    fn repeated<T>(&mut self, read: fn(&mut Self) -> Result<T, Malformed>) -> Result<Vec<T>, Malformed> {
        (0..take_count(self.input)?).map(|_| read(self)).collect()
    }

    fn list(&mut self) -> Result<Vec<Expr>, Malformed> {
        self.repeated(Reader::expr)
    }

    fn bounds(&mut self) -> Result<SliceBounds, Malformed> {
        self.repeated(|reader| Ok((reader.optional()?, reader.optional()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use types::Datum;

    fn column(index: usize) -> Box<Expr> {
        Box::new(Expr::Column { index, ty: SqlType::INT4 })
    }

    /// One node of each kind that has attributes, with distinct operands.
    fn sample() -> Expr {
        let (ty, equals) = (SqlType::TEXT.with_collation(Collation::C), FunctionId(65));
        let routine = Routine {
            oid: Oid(20_000),
            name: "f".into(),
            volatility: Volatility::Stable,
            strict: true,
            aggregate_owner: None,
            omitted: 0,
        };
        let domain =
            Domain { oid: Oid(7), name: "d".into(), base: ty, not_null: false, checks: Vec::new(), is_known: false };
        let bounds = vec![(None, Some(*column(1))), (Some(*column(2)), None)];
        let record = SqlType::record_of([("a".into(), SqlType::record_of([("b".into(), ty)]))]);
        Expr::And(vec![
            Expr::Const { value: Datum::text("x"), ty },
            Expr::Routine { routine: routine.into(), args: vec![Expr::Param { index: 3, ty }], ty },
            Expr::Cast { arg: column(0), method: CastMethod::InOut, ty, explicit: true },
            Expr::Collate { arg: column(0), ty },
            Expr::CheckDomain { arg: column(0), domain: domain.into(), each_element: true },
            Expr::IsBool { arg: column(0), value: None, negated: true },
            Expr::IsDistinct { left: column(0), right: column(1), equals, negated: true },
            Expr::Case { whens: vec![(*column(0), *column(1))], otherwise: Some(column(2)), ty },
            Expr::Let { slot: 4, value: column(0), body: column(1), each_element: false },
            Expr::Let { slot: 4, value: column(0), body: column(1), each_element: true },
            Expr::NullIf { left: column(0), right: column(1), equals, ty },
            Expr::Extreme { args: vec![*column(0)], greatest: true, ty },
            Expr::AnyAll { left: column(0), array: column(1), operator: equals, quantifier: Quantifier::All },
            Expr::InList { left: column(0), list: vec![*column(1)], equals, negated: true },
            Expr::Array { elements: vec![Expr::Row { fields: vec![], ty: record }], ty: record.array().unwrap() },
            Expr::Field { arg: column(0), index: 2, ty },
            Expr::Subscript { array: column(0), indexes: vec![*column(1)], ty },
            Expr::Slice { array: column(0), bounds: bounds.clone(), ty },
            Expr::SetElement { container: column(0), indexes: vec![*column(1)], value: column(2) },
            Expr::SetSlice { array: column(0), bounds, value: column(3) },
            Expr::SetField { row: column(0), index: 1, width: 3, value: column(1) },
        ])
    }

    #[test]
    fn expressions_round_trip() {
        let decoded = Expr::decode(&sample().encode()).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{:?}", sample()));
        assert!(decoded.same_as(&sample()));
    }

    #[test]
    fn the_format_is_stable() {
        let args = vec![*column(2), Expr::Const { value: Datum::Int4(1), ty: SqlType::INT4 }];
        let expr = Expr::Call { function: FunctionId(65), args, ty: SqlType::BOOL };
        assert_eq!(expr.encode(), [1, 4, 65, 16, 1, 2, 2, 2, 23, 1, 1, 23, 1, 4, 2]);
    }

    proptest! {
        #[test]
        fn damaged_bytes_never_panic(position: prop::sample::Index, byte: u8) {
            let mut bytes = sample().encode();
            *position.get_mut(&mut bytes) = byte;
            let _ = Expr::decode(&bytes);
        }
    }
}
