//! Time zones: names and fixed offsets, over jiff's bundled database.

use std::fmt;
use std::sync::LazyLock;

use jiff::tz::{AmbiguousOffset, TimeZoneDatabase};

use super::{SECOND, UNIX_EPOCH_SECONDS};
use sqlstate::{SqlError, SqlResult};

/// A time zone, with the name by which it was requested.
#[derive(Clone)]
pub struct TimeZone {
    name: String,
    rules: Rules,
}

#[derive(Clone)]
enum Rules {
    /// A fixed offset in seconds east of UTC, and its display name.
    Fixed(i32, String),
    Jiff(jiff::tz::TimeZone),
    /// One abbreviation of a zone, with the moments from which the zone used it and its offset each time. Never empty.
    Abbreviation(jiff::tz::TimeZone, Vec<(jiff::Timestamp, i32)>),
}

static DATABASE: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

/// A span of 400 years has a whole number of weeks: rules repeat after it.
const CYCLE_SECONDS: i64 = 146_097 * 86_400;
/// jiff's timestamps end before year 10000 and begin in year -9999.
const JIFF_SECONDS_MAX: i64 = 253_370_764_800;
const JIFF_SECONDS_MIN: i64 = -62_135_596_800;

/// All names of the database: the rows of `pg_timezone_names`.
pub fn zone_names() -> Vec<String> {
    DATABASE.available().map(|name| name.as_str().to_owned()).collect()
}

/// The moments from which a zone has used an abbreviation, with its offset each time.
fn uses_of(zone: &jiff::tz::TimeZone, abbreviation: &str) -> Vec<(jiff::Timestamp, i32)> {
    /// Exceeds the number of transitions that any zone has before its rules become periodic.
    const TRANSITIONS_MAX: usize = 400;
    (zone.following(jiff::Timestamp::MIN).take(TRANSITIONS_MAX))
        .filter(|transition| transition.abbreviation().eq_ignore_ascii_case(abbreviation))
        .map(|transition| (transition.timestamp(), transition.offset().seconds()))
        .collect()
}

/// A zone's offset and abbreviation at one instant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offset {
    /// Seconds east of UTC.
    pub seconds: i32,
    pub abbreviation: String,
    pub is_dst: bool,
}

impl TimeZone {
    pub fn utc() -> TimeZone {
        TimeZone { name: "UTC".to_owned(), rules: Rules::Fixed(0, "UTC".to_owned()) }
    }

    /// `seconds` east of UTC.
    pub fn fixed(seconds: i32) -> TimeZone {
        let text = offset_text(seconds);
        // PostgreSQL names such a zone in POSIX style, in which the sign is reversed.
        TimeZone { name: format!("<{text}>{}", offset_text(-seconds)), rules: Rules::Fixed(seconds, text) }
    }

    /// A name in the database (in any case), an offset in hours, or a POSIX rule. The error is 22023.
    pub fn named(name: &str) -> SqlResult<TimeZone> {
        TimeZone::find(name).ok_or_else(|| SqlError::invalid_parameter(format!("time zone \"{name}\" not recognized")))
    }

    pub fn find(name: &str) -> Option<TimeZone> {
        if name.eq_ignore_ascii_case("utc") {
            return Some(TimeZone { name: "UTC".to_owned(), rules: Rules::Fixed(0, "UTC".to_owned()) });
        }
        if name.eq_ignore_ascii_case("gmt") {
            return Some(TimeZone { name: "GMT".to_owned(), rules: Rules::Fixed(0, "GMT".to_owned()) });
        }
        if let Ok(zone) = DATABASE.get(name) {
            let canonical = zone.iana_name().unwrap_or(name).to_owned();
            return Some(TimeZone { name: canonical, rules: Rules::Jiff(zone) });
        }
        posix(name)
    }

    /// What `abbreviation` means in the zone `name`: the offset with which it was used last, or else first. If the
    /// database does not have the abbreviation, it stands for the zone itself.
    pub(super) fn of_abbreviation(name: &str, abbreviation: &str) -> Option<TimeZone> {
        let zone = DATABASE.get(name).ok()?;
        let uses = uses_of(&zone, abbreviation);
        let rules = if uses.is_empty() { Rules::Jiff(zone) } else { Rules::Abbreviation(zone, uses) };
        Some(TimeZone { name: abbreviation.to_owned(), rules })
    }

    /// What `abbreviation` means in this zone, if the zone has ever used it.
    pub(super) fn own_abbreviation(&self, abbreviation: &str) -> Option<TimeZone> {
        let Rules::Jiff(zone) = &self.rules else { return None };
        let uses = uses_of(zone, abbreviation);
        (!uses.is_empty()).then(|| TimeZone {
            name: abbreviation.to_ascii_uppercase(),
            rules: Rules::Abbreviation(zone.clone(), uses),
        })
    }

    /// True if the zone's offset has never changed.
    pub(super) fn is_constant(&self) -> bool {
        match &self.rules {
            Rules::Fixed(..) => true,
            Rules::Jiff(zone) | Rules::Abbreviation(zone, _) => zone.following(jiff::Timestamp::MIN).next().is_none(),
        }
    }

    /// Parses the argument of `SET TIME ZONE`: a name, or a number of hours east of UTC.
    pub fn from_setting(value: &str) -> SqlResult<TimeZone> {
        let invalid = || SqlError::invalid_parameter(format!("invalid value for parameter \"TimeZone\": \"{value}\""));
        match value.trim().parse::<f64>() {
            Ok(hours) if hours.abs() <= 168.0 => Ok(TimeZone::fixed((hours * 3600.0) as i32)),
            _ => TimeZone::find(value).ok_or_else(invalid),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// True if the zone's offset is zero at all times.
    pub fn is_utc(&self) -> bool {
        match &self.rules {
            Rules::Fixed(seconds, _) => *seconds == 0,
            Rules::Jiff(zone) => self.offset_at(0) == 0 && zone.following(jiff::Timestamp::MIN).next().is_none(),
            Rules::Abbreviation(..) => false,
        }
    }

    /// Seconds east of UTC at a finite timestamp of UTC.
    pub fn offset_at(&self, utc: i64) -> i32 {
        match &self.rules {
            Rules::Fixed(seconds, _) => *seconds,
            Rules::Jiff(zone) => zone.to_offset(jiff_timestamp(utc)).seconds(),
            Rules::Abbreviation(_, uses) => {
                let at = jiff_timestamp(utc);
                uses[uses.partition_point(|(since, _)| *since <= at).saturating_sub(1)].1
            }
        }
    }

    pub fn offset_info_at(&self, utc: i64) -> Offset {
        match &self.rules {
            Rules::Fixed(seconds, name) => Offset { seconds: *seconds, abbreviation: name.clone(), is_dst: false },
            Rules::Abbreviation(..) => {
                Offset { seconds: self.offset_at(utc), abbreviation: self.name.clone(), is_dst: false }
            }
            Rules::Jiff(zone) => {
                let info = zone.to_offset_info(jiff_timestamp(utc));
                Offset {
                    seconds: info.offset().seconds(),
                    abbreviation: info.abbreviation().to_owned(),
                    is_dst: info.dst().is_dst(),
                }
            }
        }
    }

    /// Seconds east of UTC at a local time. Where clocks were put forward (no such time) or back (two such
    /// times), PostgreSQL takes the offset before and after the change.
    pub fn offset_of_local(&self, local: i64) -> i32 {
        let zone = match &self.rules {
            Rules::Fixed(seconds, _) => return *seconds,
            Rules::Jiff(zone) | Rules::Abbreviation(zone, _) => zone,
        };
        let civil = super::split_timestamp(
            into_cycle(local.div_euclid(SECOND) + UNIX_EPOCH_SECONDS) * SECOND - UNIX_EPOCH_SECONDS * SECOND,
        );
        let civil = jiff::civil::DateTime::new(
            civil.year as i16,
            civil.month as i8,
            civil.day as i8,
            civil.hour as i8,
            civil.minute as i8,
            civil.second as i8,
            0,
        );
        let Ok(civil) = civil else { return 0 };
        let offset = match zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset.seconds(),
            AmbiguousOffset::Gap { before, .. } => before.seconds(),
            AmbiguousOffset::Fold { after, .. } => after.seconds(),
        };
        match self.rules {
            Rules::Abbreviation(..) => self.offset_at(local.saturating_sub(i64::from(offset) * SECOND)),
            _ => offset,
        }
    }

    /// The local time of a timestamp of UTC. It may lie beyond the range of timestamps, but has a date and a time of day.
    pub fn wall_clock(&self, utc: i64) -> i64 {
        if super::is_finite_timestamp(utc) { shifted(utc, self.offset_at(utc)) } else { utc }
    }

    /// The moment of a local time. It may lie beyond the range of timestamps, but can be compared with them.
    pub fn instant(&self, local: i64) -> i64 {
        if super::is_finite_timestamp(local) { shifted(local, -self.offset_of_local(local)) } else { local }
    }

    /// The local time of a timestamp of UTC; `None` if it is out of range.
    pub fn to_local(&self, utc: i64) -> Option<i64> {
        super::check_timestamp(self.wall_clock(utc))
    }

    pub fn to_utc(&self, local: i64) -> Option<i64> {
        super::check_timestamp(self.instant(local))
    }
}

/// Adds an offset to a finite timestamp. The result is finite too.
fn shifted(timestamp: i64, seconds: i32) -> i64 {
    let sum = timestamp.saturating_add(i64::from(seconds) * SECOND);
    sum.clamp(super::TIMESTAMP_NEG_INFINITY + 1, super::TIMESTAMP_INFINITY - 1)
}

/// Moves seconds of Unix time by whole cycles to where jiff has rules.
fn into_cycle(seconds: i64) -> i64 {
    if (JIFF_SECONDS_MIN..JIFF_SECONDS_MAX).contains(&seconds) {
        return seconds;
    }
    let base = if seconds < JIFF_SECONDS_MIN { JIFF_SECONDS_MIN } else { JIFF_SECONDS_MAX - CYCLE_SECONDS };
    base + (seconds - base).rem_euclid(CYCLE_SECONDS)
}

fn jiff_timestamp(utc: i64) -> jiff::Timestamp {
    let seconds = into_cycle(utc.div_euclid(SECOND) + UNIX_EPOCH_SECONDS);
    jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::UNIX_EPOCH)
}

/// `+02`, `-03:30`, `+00:19:32`.
pub(crate) fn offset_text(seconds: i32) -> String {
    let mut text = String::with_capacity(9);
    super::digits::write_offset(&mut text, seconds);
    text
}

/// A POSIX zone: `UTC+3`, `<+02>-02`, `CET-1CEST`. Offsets count westward. PostgreSQL allows any label, or none.
fn posix(name: &str) -> Option<TimeZone> {
    /// The daylight-saving rule for a name that gives none.
    const DEFAULT_RULE: &str = ",M3.2.0,M11.1.0";
    let name = name.to_ascii_uppercase();
    let (label, rest) = match name.strip_prefix('<') {
        Some(rest) => rest.split_once('>')?,
        None => name.split_at(name.find(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | ','))?),
    };
    let sign = if rest.starts_with('-') { 1 } else { -1 };
    let digits = rest.strip_prefix(['+', '-']).unwrap_or(rest);
    if digits.contains(|c: char| !c.is_ascii_digit() && c != ':') {
        let rule = if digits.contains(',') { "" } else { DEFAULT_RULE };
        let zone = jiff::tz::TimeZone::posix(&format!("{name}{rule}")).ok()?;
        return Some(TimeZone { name, rules: Rules::Jiff(zone) });
    }
    let (mut seconds, mut units) = (0, [(3600, 167), (60, 59), (1, 60)].into_iter());
    for part in digits.split(':') {
        let (unit, most) = units.next()?;
        seconds += part.parse::<i32>().ok().filter(|n| *n <= most)? * unit;
    }
    let rules = Rules::Fixed(sign * seconds, label.to_owned());
    Some(TimeZone { name, rules })
}

impl PartialEq for TimeZone {
    fn eq(&self, other: &TimeZone) -> bool {
        self.name == other.name
    }
}

impl Eq for TimeZone {}

impl fmt::Debug for TimeZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Default for TimeZone {
    fn default() -> TimeZone {
        TimeZone::utc()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datetime::{DAY, HOUR, days_from_civil};

    fn at(year: i32, month: i32, day: i32, hour: i64) -> i64 {
        days_from_civil(year, month, day) * DAY + hour * HOUR
    }

    #[test]
    fn zones_have_their_rules() {
        let berlin = TimeZone::named("europe/berlin").unwrap();
        assert_eq!(berlin.name(), "Europe/Berlin");
        assert_eq!(berlin.offset_at(at(2024, 7, 1, 0)), 7200);
        assert_eq!(berlin.offset_at(at(2024, 1, 1, 0)), 3600);
        assert_eq!(berlin.offset_at(at(123_424, 7, 1, 0)), 7200, "rules repeat indefinitely");
        assert_eq!(berlin.offset_info_at(at(2024, 7, 1, 0)).abbreviation, "CEST");
        // 2024-03-31 02:30 does not exist, and 2024-10-27 02:30 is ambiguous.
        assert_eq!(berlin.offset_of_local(at(2024, 3, 31, 2) + HOUR / 2), 3600);
        assert_eq!(berlin.offset_of_local(at(2024, 10, 27, 2) + HOUR / 2), 3600);
    }

    #[test]
    fn offsets_and_posix_rules() {
        assert_eq!(TimeZone::from_setting("-3.5").unwrap().offset_at(0), -12_600);
        assert_eq!(TimeZone::from_setting("2").unwrap().name(), "<+02>-02");
        assert_eq!(TimeZone::named("<+02>-02").unwrap().offset_at(0), 7200);
        assert_eq!(TimeZone::named("FOO+3").unwrap().offset_at(0), -10_800);
        assert_eq!(TimeZone::named("EST5EDT").unwrap().offset_at(at(2024, 7, 1, 0)), -4 * 3600);
        assert_eq!(TimeZone::named("Nowhere/Land").unwrap_err().0.message, "time zone \"Nowhere/Land\" not recognized");
    }
}
