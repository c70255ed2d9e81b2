//! A fragment gives over blocks the values and the errors that evaluating its expressions row by row gives.

use std::collections::BTreeMap;
use std::sync::Arc;

use columnar::fragment::{Fragment, Reducer, Reduction, Tuples};
use columnar::program::Program;
use columnar::{Block, BlockBuilder, BlockKeys, ChangedRow, ColumnSource, KeyFilter, Patch};
use functions::{Accumulator, Aggregate, Expr, SortKey};
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::rows::{self, Layout};
use types::{CastMethod, Datum, EvalContext, Row, Settings, SqlType as T, aggregates, compare, operators};

const CASES: u64 = 1500;

/// For each column its type, its usual values, and those that only some tables have.
const COLUMNS: [(T, &[&str], &[&str]); 9] = [
    (T::BOOL, &["t", "f"], &["t"]),
    (T::INT2, &["1", "2", "-3", "7"], &["0", "32767", "-32768"]),
    (T::INT4, &["1", "2", "-1", "300", "70000"], &["0", "2147483647", "-2147483648"]),
    (T::INT8, &["1", "-1", "5", "5000000000"], &["0", "9223372036854775807", "-9223372036854775808"]),
    (T::NUMERIC, &["0.05", "1.00", "-2.50", "300.25"], &["1", "0.000", "NaN", "1e30", "92233720368547758.07"]),
    (T::FLOAT8, &["0", "-0", "1.5", "-2"], &["NaN", "Infinity", "-Infinity", "1e308"]),
    (T::DATE, &["2024-02-29", "1999-12-31", "2000-01-01"], &["infinity", "-infinity", "300000-01-01"]),
    (T::TIMESTAMP, &["2024-02-29", "2000-01-01 00:00:01"], &["infinity", "-infinity"]),
    (T::TEXT, &["", "ab", "abab", "%ab%", "a%b", "%b%a%", "ä_"], &["%", "a\\", "%%"]),
];

const OPERATORS: [&str; 13] = ["=", "<>", "<", "<=", ">", ">=", "+", "-", "*", "/", "%", "~~", "!~~"];

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as usize % bound
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<'a, I>(&mut self, items: &'a [I]) -> &'a I {
        &items[self.below(items.len())]
    }

    fn value(&mut self, column: usize, may_be_null: bool, may_be_rare: bool) -> Datum {
        let (ty, usual, rare) = COLUMNS[column];
        if may_be_null && self.one_in(5) {
            return Datum::Null;
        }
        let texts = if may_be_rare && self.one_in(6) { rare } else { usual };
        let text = *self.pick(texts);
        Datum::parse(text, ty, &EvalContext::detached()).unwrap()
    }

    fn table(&mut self) -> Vec<Row> {
        let mixes = COLUMNS.map(|_| (self.one_in(2), self.one_in(4)));
        let count = *self.pick(&[1, 6, 40, 120]);
        let mut row =
            || (0..COLUMNS.len()).map(|column| self.value(column, mixes[column].0, mixes[column].1)).collect();
        (0..count).map(|_| row()).collect()
    }

    fn constant(&mut self, ty: T) -> Expr {
        let may_be_null = self.one_in(4);
        Expr::Const { value: self.value(column_of(ty), may_be_null, true), ty }
    }

    fn any_type(&mut self) -> T {
        self.pick(&COLUMNS).0
    }

    fn expr(&mut self, ty: T, depth: usize) -> Expr {
        let Some(depth) = depth.checked_sub(1).filter(|_| !self.one_in(6)) else {
            return if self.one_in(3) { self.constant(ty) } else { Expr::Column { index: column_of(ty), ty } };
        };
        let other = self.any_type();
        match (ty, self.below(8)) {
            (T::BOOL, 0) => Expr::And((0..3).map(|_| self.expr(ty, depth)).collect()),
            (T::BOOL, 1) => Expr::Or((0..2).map(|_| self.expr(ty, depth)).collect()),
            (T::BOOL, 2) if self.one_in(2) => Expr::Not(Box::new(self.expr(ty, depth))),
            (T::BOOL, 2) => Expr::IsNull { arg: Box::new(self.expr(other, depth)), negated: self.one_in(2) },
            (T::BOOL, 3) => {
                let is_wanted = |it: &&operators::OperatorEntry| it.left == Some(other.oid) && it.right == other.oid;
                let equals = operators::by_name("=").iter().find(is_wanted).unwrap().function;
                let list = (0..2).map(|_| self.constant(other)).collect();
                Expr::InList { left: Box::new(self.expr(other, depth)), list, equals, negated: self.one_in(2) }
            }
            (T::INT2 | T::INT4 | T::INT8 | T::NUMERIC, 0..2) => {
                let from = if ty == T::INT4 { T::INT8 } else { T::INT4 };
                Expr::Cast { arg: Box::new(self.expr(from, depth)), method: CastMethod::Function, ty, explicit: true }
            }
            _ => self.operation(ty, depth),
        }
    }

    fn operation(&mut self, ty: T, depth: usize) -> Expr {
        let is_known = |oid| COLUMNS.iter().any(|(ty, ..)| ty.oid == oid);
        let all = OPERATORS.iter().flat_map(|name| operators::by_name(name));
        let fitting: Vec<_> =
            all.filter(|it| it.result == ty.oid && it.left.is_some_and(is_known) && is_known(it.right)).collect();
        if fitting.is_empty() {
            return self.expr(ty, 0);
        }
        let operator = *self.pick(&fitting);
        let args = [operator.left.unwrap(), operator.right].map(|oid| self.expr(oid.into(), depth)).into();
        Expr::Call { function: operator.function, args, ty }
    }

    fn call(&mut self) -> Aggregate {
        let (name, ty) = (*self.pick(&["sum", "avg", "min", "max", "bool_or", "count"]), self.any_type());
        let exact = aggregates::by_name(name).find(|it| *it.function.args == [ty.oid] && ty != T::FLOAT8);
        let entry = exact.or_else(|| aggregates::by_name("count").nth(self.below(2))).unwrap();
        Aggregate {
            function: entry.id,
            args: entry.function.args.iter().map(|_| self.expr(ty, 1)).collect(),
            distinct: false,
            filter: self.one_in(4).then(|| self.expr(T::BOOL, 1)),
            order_by: Vec::new(),
            ty: entry.function.result.into(),
            user: None,
        }
    }

    fn reduction(&mut self) -> Reduction {
        let key = |random: &mut Random| {
            let (ty, depth) = (random.any_type(), random.below(3));
            random.expr(ty, depth)
        };
        match self.below(3) {
            0 => Reduction::Rows { is_wanted: COLUMNS.iter().map(|_| !self.one_in(4)).collect() },
            1 => {
                let mut sort_key =
                    || SortKey { expr: key(self), descending: self.one_in(2), nulls_first: self.one_in(2) };
                Reduction::TopN { keys: vec![sort_key(), sort_key()], limit: 1 + self.below(8) }
            }
            _ => {
                let keys = (0..self.below(3)).map(|_| key(self)).collect();
                Reduction::Aggregate { keys, calls: vec![self.call(), self.call()] }
            }
        }
    }
}

fn column_of(ty: T) -> usize {
    COLUMNS.iter().position(|(own, ..)| *own == ty).unwrap()
}

fn fragment(filter: Option<Expr>, reduction: Reduction) -> Fragment {
    let value = (0..COLUMNS.len()).map(|column| (column as u32, column, Datum::Null)).collect();
    let layout = Layout { value, width: COLUMNS.len(), ..Layout::default() };
    let (output, params, settings) = (Vec::new(), Vec::new(), Settings::default());
    let program = Program { layout, filter, output, params, statement_time: 0, transaction_time: 0, settings };
    Fragment { program, key_filters: Vec::new(), partition: None, reduction, is_one_off: false, own_writes: None }
}

fn stored(row: &[Datum]) -> Vec<u8> {
    let mut value = Vec::new();
    rows::start(&mut value);
    (0..).zip(row).for_each(|(id, datum)| rows::put_column(&mut value, id, datum));
    value
}

/// The tuples of a fragment that has been sent to a range, with their aggregates finished.
fn by_blocks(fragment: &Fragment, table: &[Row]) -> SqlResult<Vec<Row>> {
    let fragment = Fragment::decode(&fragment.encode()).unwrap().unwrap();
    let mut reducer = Reducer::new(&fragment)?;
    for rows in table.chunks(70) {
        let mut block = BlockBuilder::new(&fragment.program.layout);
        for row in rows {
            block.push(&[], &stored(row))?;
        }
        assert_eq!(reducer.add_until_full(block.finish()?)?, rows.len());
    }
    let Some(result) = reducer.finish()? else { return Ok(Vec::new()) };
    let (_, values) = Tuples::new(&result)?.take(fragment.width(), usize::MAX)?.unwrap();
    let mut tuples: Vec<Row> = values.chunks(fragment.width()).map(<[Datum]>::to_vec).collect();
    if let Reduction::Aggregate { keys, calls } = &fragment.reduction {
        for (call, value) in tuples.iter_mut().flat_map(|tuple| calls.iter().zip(&mut tuple[keys.len()..])) {
            let mut state = Accumulator::new(call)?;
            state.merge_partial(value)?;
            *value = state.finish()?;
        }
    }
    Ok(tuples)
}

fn by_rows(fragment: &Fragment, table: &[Row]) -> SqlResult<Vec<Row>> {
    let ctx = &EvalContext::detached();
    let passes = |row: &Row| fragment.program.filter.as_ref().map_or(Ok(true), |it| it.holds(row, ctx));
    let mut rows = table.iter().filter_map(|row| passes(row).map(|it| it.then_some(row)).transpose());
    match &fragment.reduction {
        Reduction::Rows { is_wanted } => {
            let wanted = |(value, is_wanted): (&Datum, &bool)| if *is_wanted { value.clone() } else { Datum::Null };
            rows.map(|row| Ok(row?.iter().zip(is_wanted).map(wanted).collect())).collect()
        }
        Reduction::TopN { keys, limit } => {
            let key = |row: &Row| keys.iter().map(|key| key.expr.eval(row, ctx)).collect::<SqlResult<Row>>();
            let mut keyed = rows.map(|row| row.and_then(|row| Ok((key(row)?, row)))).collect::<SqlResult<Vec<_>>>()?;
            for (at, key) in keys.iter().enumerate().rev() {
                keyed.sort_by(|(a, _), (b, _)| {
                    let order = compare(&a[at], &b[at], key.expr.ty());
                    let is_reversed = if a[at].is_null() || b[at].is_null() { key.nulls_first } else { key.descending };
                    if is_reversed { order.reverse() } else { order }
                });
            }
            Ok(keyed.into_iter().take(*limit).map(|(_, row)| row.clone()).collect())
        }
        Reduction::Aggregate { keys, calls } => {
            let (mut index, mut groups) = (KeyIndex::new(keys.iter().map(Expr::ty).collect()), Vec::new());
            while let Some(row) = rows.next().transpose()? {
                let key = keys.iter().map(|key| key.eval(row, ctx)).collect::<SqlResult<Row>>()?;
                let (group, is_new) = index.insert(&key);
                if is_new {
                    groups.push((key, calls.iter().map(Accumulator::new).collect::<SqlResult<Vec<_>>>()?));
                }
                groups[group].1.iter_mut().zip(calls).try_for_each(|(state, call)| state.add_row(call, row, ctx))?;
            }
            let tuple = |(key, states): (Row, Vec<Accumulator>)| {
                key.into_iter().map(Ok).chain(states.into_iter().map(Accumulator::finish)).collect()
            };
            groups.into_iter().map(tuple).collect()
        }
    }
}

/// `left operator 'right'` for a document on the left.
fn json_step(left: Expr, operator: &str, right: &str) -> Expr {
    let ty = if operator.starts_with('#') { T::TEXT_ARRAY } else { T::TEXT };
    let is_wanted = |it: &&operators::OperatorEntry| it.left == Some(T::JSONB.oid) && it.right == ty.oid;
    let entry = operators::by_name(operator).iter().find(is_wanted).unwrap();
    let value = Datum::parse(right, ty, &EvalContext::detached()).unwrap();
    Expr::Call { function: entry.function, args: vec![left, Expr::Const { value, ty }], ty: entry.result.into() }
}

#[test]
fn fields_of_encoded_documents_agree_with_those_of_decoded_ones() {
    let deep = format!(r#"{{"a": {}{}, "b": {{"a": 7}}}}"#, "[".repeat(40), "]".repeat(40));
    let documents = [
        r#"{"a": {"0": true, "b": "x"}, "b": 1.50, "long": {}}"#,
        r#"{"a": [{"b": 2}], "b": null}"#,
        r#"{"a": "b", "b": {"a": {"b": []}}}"#,
        r#"[{"a": 1}]"#,
        r#""a""#,
        "null",
        "{}",
        deep.as_str(),
    ];
    let documents = documents.map(|text| Datum::parse(text, T::JSONB, &EvalContext::detached()).unwrap());
    let steps = ["a", "b", "0", "long", "{}", "{a,b}", "{a,0}", "{0,a}", "{a,NULL}"];
    let step = |left: Expr, right: &str, suffix: &str| {
        let operator = if right.starts_with('{') { "#>" } else { "->" };
        json_step(left, &format!("{operator}{suffix}"), right)
    };
    let encoded = |rows: Vec<Row>| rows.iter().map(|row| stored(row)).collect::<Vec<_>>();
    for document in documents.into_iter().chain([Datum::Null]) {
        let table = [document, Datum::Jsonb(Arc::new(types::Jsonb::Bool(true)))].map(|it| vec![it; COLUMNS.len()]);
        for first in steps {
            let inner = step(Expr::Column { index: 1, ty: T::JSONB }, first, "");
            let keys = steps.iter().flat_map(|second| ["", ">"].map(|it| step(inner.clone(), second, it))).collect();
            let fragment = fragment(None, Reduction::Aggregate { keys, calls: Vec::new() });
            let expected = encoded(by_rows(&fragment, &table).unwrap());
            assert_eq!(encoded(by_blocks(&fragment, &table).unwrap()), expected, "{first} of {:?}", table[0][1]);
        }
    }
}

#[test]
fn blocks_and_rows_agree() {
    let mut failures = 0;
    for seed in 0..CASES {
        let random = &mut Random(seed << 32);
        let (table, filter) = (random.table(), (!random.one_in(4)).then(|| random.expr(T::BOOL, 3)));
        let fragment = fragment(filter, random.reduction());
        let expected = by_rows(&fragment, &table);
        failures += u64::from(expected.is_err());
        assert_eq!(format!("{:?}", by_blocks(&fragment, &table)), format!("{expected:?}"), "seed {seed}: {fragment:?}");
    }
    assert!((CASES / 50..CASES / 2).contains(&failures), "{failures} cases raise errors");
}

#[test]
fn a_key_filter_passes_its_keys_and_few_others() {
    let column = column_of(T::INT8);
    for (first, step) in [(-500, 1), (0, 1 << 40), (i64::MIN, i64::MAX / 500)] {
        let word = |number: i64| first.wrapping_add(number.wrapping_mul(step));
        let row = |number| {
            (0..COLUMNS.len()).map(move |at| if at == column { Datum::Int8(word(number)) } else { Datum::Null })
        };
        let table: Vec<Row> = (0..1000).map(|number| row(number).collect()).collect();
        let keys: Vec<i64> = (100..900).step_by(10).map(word).collect();
        let mut fragment = fragment(None, Reduction::Rows { is_wanted: vec![true; COLUMNS.len()] });
        fragment.key_filters.push((column, KeyFilter::of(&keys)));
        let passed: Vec<_> =
            by_blocks(&fragment, &table).unwrap().iter().map(|row| KeyFilter::word(&row[column])).collect();
        assert!(keys.iter().all(|key| passed.contains(&Some(*key))), "step {step}");
        assert!(passed.len() < keys.len() + 30, "step {step}: {} rows passed", passed.len());
    }
}

#[test]
fn the_one_off_hint_changes_only_bytes_that_any_node_reads_as_true() {
    let plain = fragment(None, Reduction::Rows { is_wanted: (0..COLUMNS.len()).map(|at| at % 2 == 1).collect() });
    let encoded = [false, true].map(|is_one_off| Fragment { is_one_off, ..plain.clone() }.encode());
    assert_eq!(encoded.each_ref().map(|bytes| Fragment::decode(bytes).unwrap().unwrap().is_one_off), [false, true]);
    let [plain, mut hinted] = encoded;
    hinted.iter_mut().rev().take(COLUMNS.len()).for_each(|flag| *flag = u8::from(*flag != 0));
    assert_eq!(hinted, plain);
}

#[test]
fn a_patched_block_equals_one_that_is_decoded() {
    let layout = fragment(None, Reduction::Rows { is_wanted: Vec::new() }).program.layout;
    let decode = |table: &BTreeMap<[u8; 1], Vec<u8>>| {
        let mut builder = BlockBuilder::new(&layout);
        table.iter().for_each(|(key, value)| builder.push(key, value).unwrap());
        builder.finish().unwrap()
    };
    let sources = ColumnSource::all_of(&layout);
    for seed in 0..100 {
        let mut random = Random(seed);
        let mut table: BTreeMap<_, _> =
            (0_u8..).zip(random.table()).map(|(at, row)| ([2 * at], stored(&row))).collect();
        let (mut keys, others) = (BlockKeys::new(false), random.table());
        table.keys().for_each(|key| keys.push(key));
        let (mut keys, mut block) = (Arc::new(keys), decode(&table));
        for count in [1, 1, 3, 20] {
            let mut changes = BTreeMap::new();
            for _ in 0..count {
                let value = (!random.one_in(4)).then(|| stored(&others[random.below(others.len())]));
                changes.insert([random.below(2 * table.len() + 1) as u8], value);
            }
            let rows: Vec<ChangedRow<'_>> = changes.iter().map(|(key, value)| (&key[..], value.as_deref())).collect();
            let patch = Patch::new(&keys, 0..block.len, &rows);
            let columns = sources.iter().zip(&block.columns).map(|(source, old)| patch.column(source, old).unwrap());
            (block, keys) = (Block { len: patch.rows(), columns: columns.collect() }, patch.keys());
            table.retain(|key, _| !changes.contains_key(key));
            table.extend(changes.iter().filter_map(|(key, value)| Some((*key, value.clone()?))));
            assert!(block.has_rows_of(&decode(&table)), "seed {seed}");
            assert!(table.keys().enumerate().all(|(row, key)| keys.search(key) == (row, true)), "seed {seed}");
        }
    }
}

#[test]
fn a_grouping_with_large_numerics_stops_within_a_block() {
    let value = Datum::parse(&"9".repeat(1 << 17), T::NUMERIC, &EvalContext::detached()).unwrap();
    for name in ["sum", "avg", "max"] {
        let entry = aggregates::by_name(name).find(|it| *it.function.args == [T::NUMERIC.oid]).unwrap();
        let (function, args) = (entry.id, vec![Expr::Const { value: value.clone(), ty: T::NUMERIC }]);
        let call = Aggregate {
            function,
            args,
            distinct: false,
            filter: None,
            order_by: Vec::new(),
            ty: T::NUMERIC,
            user: None,
        };
        let keys = vec![Expr::Column { index: column_of(T::INT4), ty: T::INT4 }];
        let fragment = fragment(None, Reduction::Aggregate { keys, calls: vec![call] });
        let mut block = BlockBuilder::new(&fragment.program.layout);
        for number in 0..1000 {
            let mut row = vec![Datum::Null; COLUMNS.len()];
            row[column_of(T::INT4)] = Datum::Int4(number);
            block.push(&[], &stored(&row)).unwrap();
        }
        let mut reducer = Reducer::new(&fragment).unwrap();
        let added = reducer.add_until_full(block.finish().unwrap()).unwrap();
        assert!(added <= 512 && reducer.is_full(), "{name}: {added}");
    }
}

#[test]
fn a_grouping_with_large_values_stops_within_a_block() {
    let text = |text: &str| Expr::Const { value: Datum::text(text), ty: T::TEXT };
    let [number, is_long] = [T::INT4, T::BOOL].map(|ty| Expr::Column { index: column_of(ty), ty });
    let long = text(&"x".repeat(1 << 20));
    let growing = Expr::Case { whens: vec![(is_long, long.clone())], otherwise: Some(Box::new(text(""))), ty: T::TEXT };
    let entry = aggregates::by_name("max").find(|it| *it.function.args == [T::TEXT.oid]).unwrap();
    let (function, args, order_by) = (entry.id, vec![growing.clone()], Vec::new());
    let max = Aggregate { function, args, distinct: false, filter: None, order_by, ty: T::TEXT, user: None };
    for (key, calls) in [(Some(long), Vec::new()), (Some(growing), Vec::new()), (None, vec![max])] {
        let keys = [number.clone()].into_iter().chain(key).collect();
        let fragment = fragment(None, Reduction::Aggregate { keys, calls });
        let mut block = BlockBuilder::new(&fragment.program.layout);
        for number in 0..100 {
            let mut row = vec![Datum::Null; COLUMNS.len()];
            (row[column_of(T::INT4)], row[column_of(T::BOOL)]) = (Datum::Int4(number), Datum::Bool(number >= 5));
            block.push(&[], &stored(&row)).unwrap();
        }
        let mut reducer = Reducer::new(&fragment).unwrap();
        let added = reducer.add_until_full(block.finish().unwrap()).unwrap();
        assert!((16..=32).contains(&added) && reducer.is_full(), "{added}");
    }
}
