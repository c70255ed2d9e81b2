//! What the writer of a Parquet file says about its columns outside their types: pandas, GeoParquet and Spark each have an entry
//! in the file's metadata.

use parquet::basic::{LogicalType, Type as Physical};
use parquet::file::metadata::FileMetaData;
use parquet::schema::types::Type;
use serde_json::Value;

use super::scalar::Scalar;
use crate::reference_system::{self, WGS_84};

pub struct Conventions<'a> {
    file: &'a FileMetaData,
    pandas: Value,
    geo: Value,
}

/// An index of pandas whose values are evenly spaced. No column stores them.
pub struct RangeIndex {
    pub name: String,
    pub next: i128,
    pub step: i128,
    /// Why the values of this file's rows are unknown.
    pub problem: Option<String>,
}

impl<'a> Conventions<'a> {
    pub fn of(file: &'a FileMetaData) -> Conventions<'a> {
        Conventions { file, pandas: json_entry(file, "pandas"), geo: json_entry(file, "geo") }
    }

    /// Spark's `INT96` timestamps are instants. Other writers store local times in that type.
    pub fn is_from_spark(&self) -> bool {
        self.file.key_value_metadata().into_iter().flatten().any(|entry| entry.key.starts_with("org.apache.spark."))
    }

    /// An index without a name only numbers the rows. Each part of a partitioned data frame has the index of the whole
    /// frame, which does not say which of its values belong to the part.
    pub fn range_index(&self) -> Option<RangeIndex> {
        let index = self.pandas["index_columns"].as_array()?.iter().find(|index| index["kind"] == "range")?;
        let [start, stop, step] = ["start", "stop", "step"].map(|key| index[key].as_i64().map(i128::from));
        let (start, stop, step) = (start?, stop?, step.filter(|step| *step != 0)?);
        let length = (stop - start + step - step.signum()) / step;
        let name = index["name"].as_str()?.to_owned();
        const UNKNOWN: &str = "the file lacks the values of this index of pandas; \
            write it again with index=True, or leave the index out with --skip-column";
        let problem = (length.max(0) != i128::from(self.file.num_rows())).then(|| UNKNOWN.to_owned());
        Some(RangeIndex { name, next: start, step, problem })
    }

    /// The type of a top-level field, if its Parquet type does not tell. The error describes a type that cannot be read.
    pub fn scalar_of(&self, field: &Type) -> Result<Option<Scalar>, String> {
        if let Some(name) = unsupported_type(field) {
            return Err(name.to_owned());
        }
        if !field.is_primitive() {
            return Ok(None);
        }
        let columns = self.pandas["columns"].as_array().map_or(&[][..], Vec::as_slice);
        let dtype = columns.iter().find(|it| it["field_name"] == field.name()).and_then(|it| it["numpy_type"].as_str());
        match dtype.filter(|dtype| dtype.starts_with("period[") && field.get_physical_type() == Physical::INT64) {
            Some("period[D]") => Ok(Some(Scalar::Date)),
            Some("period[M]") => Ok(Some(Scalar::Period { months: 1 })),
            Some("period[Q-DEC]") => Ok(Some(Scalar::Period { months: 3 })),
            Some("period[Y-DEC]" | "period[A-DEC]") => Ok(Some(Scalar::Period { months: 12 })),
            Some(other) => Err(format!("the type {other} of pandas")),
            None => self.geometry_of(field),
        }
    }

    fn geometry_of(&self, field: &Type) -> Result<Option<Scalar>, String> {
        let described = &self.geo["columns"][field.name()];
        let named = |crs: &Option<String>| crs.as_deref().map_or(Some(WGS_84), |crs| self.srid_named(crs));
        let (srid, is_spherical) = match field.get_basic_info().logical_type_ref() {
            _ if described["encoding"] == "WKB" => {
                (described.get("crs").map_or(Some(WGS_84), srid_of), described["edges"] == "spherical")
            }
            Some(LogicalType::Geometry(ty)) => (named(&ty.crs), false),
            Some(LogicalType::Geography(ty)) => (named(&ty.crs), true),
            _ => return Ok(None),
        };
        let srid = srid.ok_or("a reference system that is not one of EPSG")?;
        Ok(Some(Scalar::Geometry { srid, is_spherical }))
    }

    /// Parquet's own spatial types have a name, a PROJJSON document, or the key of one in the metadata.
    fn srid_named(&self, crs: &str) -> Option<u32> {
        match crs.split_once(':') {
            Some(("srid", code)) => code.parse().ok(),
            Some(("projjson", key)) => srid_of(Some(&json_entry(self.file, key)).filter(|it| !it.is_null())?),
            _ => srid_of(&crs.parse().unwrap_or_else(|_| Value::from(crs))),
        }
    }
}

fn json_entry(file: &FileMetaData, key: &str) -> Value {
    let entry = file.key_value_metadata().into_iter().flatten().find(|entry| entry.key == key);
    entry.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or_default()
}

/// `null` says that the system is unknown, which is the SRID 0.
fn srid_of(crs: &Value) -> Option<u32> {
    match crs {
        Value::Null => Some(0),
        Value::String(name) => reference_system::srid(name),
        _ => {
            let (authority, code) = (crs["id"]["authority"].as_str()?, crs["id"]["code"].to_string());
            reference_system::srid(&format!("{authority}:{}", code.trim_matches('"')))
        }
    }
}

/// A type in the field whose stored bytes are not its value. Spark 4.0 writes a variant without its annotation.
fn unsupported_type(field: &Type) -> Option<&'static str> {
    let children = if field.is_group() { field.get_fields() } else { &[] };
    let has_bytes = |name: &str| {
        children.iter().any(|it| it.name() == name && it.is_primitive() && Scalar::of(it) == Ok(Scalar::Binary))
    };
    match field.get_basic_info().logical_type_ref() {
        Some(LogicalType::Variant(_)) => Some("the type VARIANT"),
        Some(LogicalType::_Unknown { .. }) => Some("an unknown logical type"),
        _ if has_bytes("metadata") && has_bytes("value") => Some("the type VARIANT"),
        _ => children.iter().find_map(|child| unsupported_type(child)),
    }
}
