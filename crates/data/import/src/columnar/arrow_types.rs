//! The units of durations, and of the other times that a writer has stored as plain integers.
//!
//! Parquet has no such types, so writers that use Arrow put its schema into the file's metadata.

use std::collections::BTreeMap;

use arrow_ipc::{DateUnit, Field, TimeUnit};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flatbuffers::VerifierOptions;
use parquet::file::metadata::FileMetaData;

use super::scalar::{MICROS, MILLIS, NANOS, Scalar};
use super::schema::GROUP_DEPTH_MAX;

/// For each top-level field, an entry for each of its columns. `None` if the schema is damaged.
pub fn of(file: &FileMetaData) -> Option<BTreeMap<String, Vec<Option<Scalar>>>> {
    let entry = file.key_value_metadata().and_then(|entries| entries.iter().find(|it| it.key == "ARROW:schema"));
    let Some(encoded) = entry.and_then(|entry| entry.value.as_ref()) else { return Some(BTreeMap::new()) };
    let bytes = STANDARD.decode(encoded).ok()?;
    // A length precedes the message, and since Arrow 0.15 a marker precedes that.
    let bytes = bytes.strip_prefix(&[0xff; 4]).unwrap_or(&bytes).get(4..)?;
    // Offsets may be shared, so a small message can describe a huge schema.
    let limits =
        VerifierOptions { max_depth: GROUP_DEPTH_MAX, max_apparent_size: 16 * bytes.len(), ..Default::default() };
    let fields = arrow_ipc::root_as_message_with_opts(&limits, bytes).ok()?.header_as_schema()?.fields();
    Some(fields.into_iter().flatten().map(|it| (it.name().unwrap_or_default().to_owned(), time_types(it))).collect())
}

fn time_types(field: Field<'_>) -> Vec<Option<Scalar>> {
    match field.children().filter(|children| !children.is_empty()) {
        Some(children) => children.iter().flat_map(time_types).collect(),
        None => vec![time_type(field)],
    }
}

fn time_type(field: Field<'_>) -> Option<Scalar> {
    let per_second = |unit: TimeUnit| [1, MILLIS, MICROS, NANOS].get(usize::try_from(unit.0).ok()?).copied();
    if let Some(ty) = field.type_as_timestamp() {
        let is_utc = ty.timezone().is_some_and(|zone| !zone.is_empty());
        Some(Scalar::Timestamp { per_second: per_second(ty.unit())?, is_utc })
    } else if let Some(ty) = field.type_as_time() {
        Some(Scalar::Time { per_second: per_second(ty.unit())? })
    } else if let Some(ty) = field.type_as_duration() {
        Some(Scalar::Duration { per_second: per_second(ty.unit())? })
    } else {
        let is_in_millis = field.type_as_date()?.unit() == DateUnit::MILLISECOND;
        is_in_millis.then_some(Scalar::Timestamp { per_second: MILLIS, is_utc: false })
    }
}
