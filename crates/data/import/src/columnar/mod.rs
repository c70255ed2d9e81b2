//! Parquet files.
//!
//! Records are assembled from the columns here, because both readers of the `parquet` crate fail on valid files. Its row reader
//! panics on intervals and truncates `INT96` timestamps. Its Arrow reader drops the months of an interval, keeps either the
//! range or the nanoseconds of an `INT96`, and can overflow the stack on deeply nested lists.

mod arrow_types;
mod conventions;
mod cursor;
mod dataset;
mod footer;
mod padding;
mod reader;
mod scalar;
mod schema;
#[cfg(test)]
mod tests;
mod text;
mod writer;

use parquet::data_type::{ByteArray, FixedLenByteArray, Int96};

pub(crate) use self::dataset::ParquetRecords;
pub use self::text::ExportType;
pub use self::writer::{ExportColumn, ParquetWriter};

/// The values of a column that are not NULL, by physical type.
enum Values {
    Boolean(Vec<bool>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
    Int96(Vec<Int96>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(Vec<ByteArray>),
    Fixed(Vec<FixedLenByteArray>),
}

impl Values {
    fn new(physical: parquet::basic::Type) -> Values {
        use parquet::basic::Type;
        match physical {
            Type::BOOLEAN => Values::Boolean(Vec::new()),
            Type::INT32 => Values::Int32(Vec::new()),
            Type::INT64 => Values::Int64(Vec::new()),
            Type::INT96 => Values::Int96(Vec::new()),
            Type::FLOAT => Values::Float(Vec::new()),
            Type::DOUBLE => Values::Double(Vec::new()),
            Type::BYTE_ARRAY => Values::Bytes(Vec::new()),
            Type::FIXED_LEN_BYTE_ARRAY => Values::Fixed(Vec::new()),
        }
    }
}
