//! The abbreviations that may follow a time: PostgreSQL's default set.

use std::sync::LazyLock;

use super::TimeZone;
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
        let is_universal = matches!(self.name, "UTC" | "GMT" | "Z");
        if settings.is_version_18 && !is_universal { settings.time_zone.own_abbreviation(self.name) } else { None }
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
