//! The abbreviations that may follow a time: PostgreSQL's default set.

use std::sync::LazyLock;

use super::{DAY, TimeZone};
use crate::table::{Rows, StaticMap};

#[derive(Clone, Copy, Debug)]
pub struct Abbreviation {
    pub name: &'static str,
    /// Seconds east of UTC.
    offset: i32,
    is_dst: bool,
    /// The zone whose history decides the offset; empty if the offset is fixed.
    zone: &'static str,
}

static ABBREVIATIONS: LazyLock<Vec<Abbreviation>> = LazyLock::new(|| {
    let rows = Rows::of(include_str!("../../data/zone_abbreviations.tsv"));
    rows.map(|mut row| Abbreviation { name: row.text(), offset: row.number(), is_dst: row.flag(), zone: row.text() })
        .collect()
});

static BY_NAME: LazyLock<StaticMap<String, Abbreviation>> =
    LazyLock::new(|| ABBREVIATIONS.iter().map(|known| (known.name.to_ascii_lowercase(), *known)).collect());

/// The rows of `pg_timezone_abbrevs`.
pub fn abbreviations() -> &'static [Abbreviation] {
    &ABBREVIATIONS
}

impl Abbreviation {
    /// `name` is in lower case.
    pub fn find(name: &str) -> Option<Abbreviation> {
        BY_NAME.get(name).copied()
    }

    /// Seconds east of UTC, unless they depend on the date.
    pub(super) fn fixed_offset(self) -> Option<i32> {
        self.zone.is_empty().then_some(self.offset)
    }

    pub fn zone(self) -> TimeZone {
        self.changing_zone().unwrap_or_else(|| TimeZone::fixed(self.offset))
    }

    /// At version 18, the meaning that the session's zone gives the abbreviation takes precedence, as `IST` does in India.
    pub fn in_session_zone(self, settings: &crate::Settings) -> Option<TimeZone> {
        if settings.is_version_18 { self.in_zone(&settings.time_zone) } else { None }
    }

    /// The meaning that `zone` gives the abbreviation, if the zone has ever used it.
    pub fn in_zone(self, zone: &TimeZone) -> Option<TimeZone> {
        if self.is_universal() { None } else { zone.own_abbreviation(self.name) }
    }

    /// True if no zone can give the abbreviation another meaning.
    pub fn is_universal(self) -> bool {
        matches!(self.name, "UTC" | "GMT" | "Z")
    }

    /// True if `zone` gives the abbreviation another offset than the default set does, in some year from 1900 to 2050.
    pub fn differs_in(self, zone: &TimeZone) -> bool {
        let Some(own) = self.in_zone(zone) else { return false };
        let default = self.zone();
        (-100..=50_i64).map(|year| year * 365 * DAY).any(|utc| own.offset_at(utc) != default.offset_at(utc))
    }

    fn changing_zone(self) -> Option<TimeZone> {
        if self.zone.is_empty() { None } else { TimeZone::of_abbreviation(self.zone, self.name) }
    }

    /// Seconds east of UTC at a moment, and whether they include daylight saving.
    pub fn meaning_at(self, utc: i64) -> (i32, bool) {
        let info = self.changing_zone().map(|zone| zone.offset_info_at(utc));
        info.map_or((self.offset, self.is_dst), |info| (info.seconds, info.is_dst))
    }
}
