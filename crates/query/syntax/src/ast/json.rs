//! The options of the SQL/JSON constructs. The clauses that hold expressions are in [`super::JsonClauses`].

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonConstruct {
    Object,
    Array,
    ObjectAgg,
    ArrayAgg,
    /// `JSON(…)`
    Parse,
    Scalar,
    Serialize,
    Exists,
    Value,
    Query,
    Table,
    /// `expr FORMAT JSON`, as an operand of another construct.
    Format,
    /// `expr IS JSON`
    IsValue,
    IsObject,
    IsArray,
    IsScalar,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonFormat {
    Json,
    /// `FORMAT JSON ENCODING UTF8`
    Utf8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonWrapper {
    Without,
    Conditional,
    Unconditional,
}

/// What precedes ON EMPTY or ON ERROR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonBehavior {
    Null,
    Error,
    True,
    False,
    Unknown,
    EmptyArray,
    EmptyObject,
    Default,
}

impl JsonConstruct {
    /// The construct that is written like a call of `name`.
    pub fn named(name: &str) -> Option<JsonConstruct> {
        Some(match name.strip_prefix("json")? {
            "" => Self::Parse,
            "_object" => Self::Object,
            "_array" => Self::Array,
            "_objectagg" => Self::ObjectAgg,
            "_arrayagg" => Self::ArrayAgg,
            "_scalar" => Self::Scalar,
            "_serialize" => Self::Serialize,
            "_exists" => Self::Exists,
            "_value" => Self::Value,
            "_query" => Self::Query,
            "_table" => Self::Table,
            _ => return None,
        })
    }

    pub fn is_aggregate(self) -> bool {
        matches!(self, Self::ObjectAgg | Self::ArrayAgg)
    }
}
