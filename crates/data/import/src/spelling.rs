//! Decides how the numbers and dates of each column are read.
//!
//! A value such as `1.250` or `03/04/2025` has two readings. The first of these that applies chooses one: a flag, the
//! column's other values, the file's other columns, the custom of the format. Anything less than a flag or a majority of
//! the column's own values gets a note, except for the decimal point of CSV and JSON. Reading a mark as a separator of
//! thousands multiplies the value, so it needs more evidence, and always gets a note.

use crate::error::shown;
use crate::layout::Layout;
use crate::number::{self, PERCENT};
use crate::profile::{Profile, Tally};
use crate::{Cell, Column, DateOrder, DecimalMark, Error, Kind, NO_SEPARATOR, Options, Origin, date};

const MARKS: [DecimalMark; 2] = [DecimalMark::Point, DecimalMark::Comma];
const ORDERS: [DateOrder; 2] = [DateOrder::DayFirst, DateOrder::MonthFirst];
const PERCENT_FLAGS: &str = "--percent fraction or --percent number";

pub(crate) struct Spelling<'a> {
    options: &'a Options,
    /// `None` unless the file is delimited.
    separator: Option<char>,
    is_sheet: bool,
    /// The marks and the orders of the columns that have evidence of their own.
    marks: Vec<DecimalMark>,
    orders: Vec<DateOrder>,
    /// Some column certainly has points between thousands.
    groups_with_points: bool,
    /// Some column certainly has decimal commas.
    has_certain_comma: bool,
}

impl<'a> Spelling<'a> {
    pub fn of_file(columns: &[Column], profiles: &[Profile], options: &'a Options, layout: Option<&Layout>) -> Self {
        let of_kind = |is_kind: fn(Kind) -> bool| {
            columns.iter().filter(move |column| is_kind(column.kind)).map(|column| &profiles[column.position])
        };
        let mut marks: Vec<_> = of_kind(Kind::is_number).filter_map(|profile| profile.marks.choose(MARKS)).collect();
        let mut orders: Vec<_> = of_kind(Kind::is_date).filter_map(|profile| profile.orders.choose(ORDERS)).collect();
        marks.dedup();
        orders.dedup();
        let groups_with_points = of_kind(Kind::is_number).any(|it| it.grouped[DecimalMark::Comma as usize].count > 0);
        let has_certain_comma = of_kind(Kind::is_number).any(|profile| profile.has_certain_comma);
        let (separator, is_sheet) = (layout.map(|it| it.separator), layout.is_some_and(|it| it.is_sheet));
        Spelling { options, separator, is_sheet, marks, orders, groups_with_points, has_certain_comma }
    }

    /// Sets the mark or the order of a column. Returns notes where another reading is possible.
    pub fn decide(&self, column: &mut Column, profile: &Profile, is_new: bool) -> Result<Vec<String>, Error> {
        let note = if column.kind.is_number() {
            if !is_new {
                self.decide_unit(column, profile)?;
            }
            let note = self.decide_mark(column, profile, is_new)?;
            self.check_percent_scale(column, profile)?;
            note
        } else if column.kind.is_date() {
            self.decide_order(column, profile)?
        } else {
            return Ok(Vec::new());
        };
        let note = note.or_else(|| was_read(&profile.maybe_codes, column, "--text").filter(|_| is_new));
        let word = was_read(&profile.maybe_words, column, "--null and --text");
        let unit = match column.unit.as_deref() {
            Some(PERCENT) if self.options.percent.is_none() => was_read(&profile.with_unit, column, "--percent"),
            Some(PERCENT) | None => None,
            // The server writes `money` in this way.
            Some(_) if column.kind == Kind::Money && column.mark == DecimalMark::Point => None,
            Some(_) => was_read(&profile.with_unit, column, "--decimal-mark").filter(|_| note.is_none()),
        };
        Ok(note.into_iter().chain(unit).chain(word.filter(|_| is_new && column.kind.is_number())).collect())
    }

    /// A percentage is a fraction, unless the column has integers or its other values lack the sign.
    fn decide_unit(&self, column: &mut Column, profile: &Profile) -> Result<(), Error> {
        let unit = if column.kind == Kind::Money { Some("$") } else { profile.unit() };
        let is_unclear = column.kind == Kind::Integer || profile.has_plain_numbers();
        if unit == Some(PERCENT) && self.options.percent.is_none() && is_unclear {
            return Err(refusal(&profile.with_unit, column, PERCENT_FLAGS));
        }
        column.unit = unit.map(str::to_owned);
        Ok(())
    }

    /// A column that would round the fraction may be meant for the number before the percent sign.
    fn check_percent_scale(&self, column: &Column, profile: &Profile) -> Result<(), Error> {
        let (needed, values) = &profile.percent_scales[column.mark as usize];
        let is_fraction = column.unit.as_deref() == Some(PERCENT) && self.options.percent.is_none();
        if is_fraction && column.base.scale().is_some_and(|scale| scale.max(0) < *needed) {
            return Err(refusal(values, column, PERCENT_FLAGS));
        }
        Ok(())
    }

    fn decide_mark(&self, column: &mut Column, profile: &Profile, is_new: bool) -> Result<Option<String>, Error> {
        let (flag, ambiguous) = (self.options.decimal_mark, &profile.marks.ambiguous);
        let has_no_commas = profile.marks.only[DecimalMark::Comma as usize] == 0;
        let of_currency = profile.unit().filter(|unit| number::has_decimal_point(unit) && has_no_commas);
        let found = || self.mark(profile, column.kind == Kind::Integer).or(of_currency.map(|_| DecimalMark::Point));
        let Some(mark) = flag.or_else(|| found().filter(|_| !self.may_group_with_points(profile, is_new))) else {
            return Err(refusal(ambiguous, column, "--decimal-mark point, --decimal-mark comma or --text"));
        };
        // `1,3` may be a list: if the writer had a type for numbers and has not used it, or if nothing speaks for decimal commas.
        let is_comma_customary = !self.is_sheet && self.separator == Some(';') && self.marks.len() < 2;
        let is_comma_proven = profile.has_certain_comma || self.has_certain_comma && self.marks.len() < 2;
        let may_be_list = profile.has_typed_number || is_new && !is_comma_customary && !is_comma_proven;
        if flag.is_none() && mark == DecimalMark::Comma && may_be_list && profile.with_comma.count > 0 {
            return Err(refusal(&profile.with_comma, column, "--decimal-mark comma or --text"));
        }
        column.mark = mark;
        let may_have_fraction = column.kind != Kind::Integer && profile.unit().is_none();
        let is_customary = self.has_decimal_points() && mark == DecimalMark::Point && may_have_fraction;
        let is_guess = flag.is_none() && !profile.marks.is_strong() && !is_customary;
        let is_unusual = flag.is_none() && is_new && !is_comma_customary;
        let examples = [
            Some(&profile.maybe_grouped[mark as usize]),
            (column.kind != Kind::Money || of_currency.is_none()).then_some(&profile.grouped[mark as usize]),
            is_guess.then_some(ambiguous),
            is_unusual.then_some(&profile.with_comma),
        ];
        Ok(examples.into_iter().flatten().find_map(|values| was_read(values, column, "--decimal-mark and --text")))
    }

    /// True for `1.000` beside `750` in a file of one column, which has no separator to reveal its custom. An export of
    /// floating-point numbers looks similar, but has no trailing zeros.
    fn may_group_with_points(&self, profile: &Profile, is_new: bool) -> bool {
        let ambiguous = &profile.maybe_grouped[DecimalMark::Comma as usize];
        self.separator == Some(NO_SEPARATOR)
            && profile.marks.only == [0, 0]
            && profile.numbers.count > ambiguous.count
            && ambiguous.first.as_ref().is_some_and(|(_, text)| is_new || text.ends_with('0'))
    }

    /// Programs that write decimal commas rarely use such a format.
    fn has_decimal_points(&self) -> bool {
        !matches!(self.separator, Some(';' | '\t' | '|'))
    }

    /// `None` if the evidence is not enough.
    fn mark(&self, profile: &Profile, is_integer: bool) -> Option<DecimalMark> {
        use DecimalMark::{Comma, Point};
        let multiplied = |mark: DecimalMark| profile.maybe_grouped[mark as usize].count;
        let own = profile.marks.choose(MARKS);
        let Some((_, example)) = &profile.marks.ambiguous.first else { return own.or(Some(Point)) };
        match (own, &self.marks[..]) {
            _ if profile.marks.is_contradictory() => None,
            (Some(mark), _) => {
                // A value that also has thousands separators counts twice.
                let votes = profile.marks.only[mark as usize] + profile.grouped[mark as usize].count;
                (votes > multiplied(mark) || profile.grouped[mark as usize].count > 1).then_some(mark)
            }
            (None, [Comma]) => (multiplied(Comma) == 0 || self.groups_with_points || is_integer).then_some(Comma),
            _ if example.matches('.').count() > 1 => None,
            (None, [Point]) => Some(Point),
            (None, []) => {
                // Databases write TSV with decimal points, but no program writes the integer 1 as 1.000.
                let is_customary = (self.has_decimal_points() || self.separator == Some('\t')) && !is_integer;
                (is_customary && multiplied(Point) == 0).then_some(Point)
            }
            (None, _) => None,
        }
    }

    fn decide_order(&self, column: &mut Column, profile: &Profile) -> Result<Option<String>, Error> {
        const FLAGS: &str = "--date-order day-first or --date-order month-first";
        let (flag, ambiguous) = (self.options.date_order, &profile.orders.ambiguous);
        if flag.is_none() && profile.short_numeric_dates.count > 0 {
            return Err(refusal(&profile.short_numeric_dates, column, FLAGS));
        }
        column.order = flag.or_else(|| self.order(profile)).ok_or_else(|| refusal(ambiguous, column, FLAGS))?;
        let is_guess = flag.is_none() && !profile.orders.is_strong();
        let guess = was_read(ambiguous, column, "--date-order and --text").filter(|_| is_guess);
        Ok(guess.or_else(|| was_read(&profile.short_years, column, "--text")))
    }

    /// `None` if the evidence is not enough.
    fn order(&self, profile: &Profile) -> Option<DateOrder> {
        let own = profile.orders.choose(ORDERS);
        let Some((_, example)) = &profile.orders.ambiguous.first else { return own.or(Some(DateOrder::DayFirst)) };
        match (own, &self.orders[..]) {
            // Dates in one spelling say little about the order of those in another.
            _ if profile.orders.is_contradictory() || profile.date_separators.len() > 1 => None,
            // By custom, a date with points begins with the day.
            (Some(DateOrder::MonthFirst), _) if date::has_points(example) => own.filter(|_| profile.orders.is_strong()),
            (Some(_), _) => own,
            (None, _) if date::has_points(example) => Some(DateOrder::DayFirst),
            (None, [order]) => Some(*order),
            (None, _) => None,
        }
    }
}

/// A note if only some values of a `timestamptz` column name their zone.
pub(crate) fn assumed_zone(column: &Column, profile: &Profile) -> Option<String> {
    let is_mixed = column.kind == Kind::TimestampTz && profile.precision == Some(date::Precision::TimeWithZone);
    let (line, text) = profile.without_zone.first.as_ref().filter(|_| is_mixed)?;
    Some(format!(
        "line {line}, column {}: {} was read in the session's time zone (see --text)",
        column.name,
        shown(text)
    ))
}

/// A note for an offset such as `GMT+1`, whose sign the server would read in the other way.
pub(crate) fn named_offset(column: &Column, profile: &Profile) -> Option<String> {
    was_read(&profile.named_offsets, column, "--text").filter(|_| column.kind == Kind::TimestampTz || column.has_zone)
}

/// A note for a number of a sheet that has become an interval.
pub(crate) fn counted_days(column: &Column, profile: &Profile) -> Option<String> {
    was_read(&profile.numbers, column, "--text, which counts seconds instead of days")
        .filter(|_| column.kind == Kind::Interval)
}

/// A note with the first of the values, and what has become of it.
fn was_read(values: &Tally, column: &Column, flags: &str) -> Option<String> {
    let (line, text) = values.first.as_ref()?;
    let value = column.convert(Cell::new(text.clone(), Origin::Quoted)).ok()??;
    Some(format!("line {line}, column {}: {} was read as {value} (see {flags})", column.name, shown(text)))
}

fn refusal(values: &Tally, column: &Column, flags: &str) -> Error {
    let (line, text) = values.first.clone().unwrap_or_default();
    let (name, text) = (&column.name, shown(&text));
    Error::Unreadable(format!("line {line}, column {name}: {text} can be read in two ways; choose with {flags}"))
}
