//! The members of the `plpgsql` extension: the language, and the three handlers that its `pg_language` row refers to.
//! The interpreter is built in, so the handlers exist only in the catalogs.

use functions::{FunctionEntry, FunctionKind};
use types::{FunctionId, Oid, SqlType, Volatility};

pub(super) const NAME: &str = "plpgsql";

/// The OID of the extension, which every database has without a descriptor.
pub(super) const EXTENSION: Oid = Oid(13_559);

pub(super) const LANGUAGE: Oid = Oid(13_563);
const LANGUAGE_HANDLER_TYPE: Oid = Oid(2280);
const INTERNAL_TYPE: Oid = Oid(2281);

pub(super) fn handlers() -> [FunctionEntry; 3] {
    let handler = |oid, name, arg: Option<Oid>, result| FunctionEntry {
        id: FunctionId(oid),
        name,
        kind: FunctionKind::Function,
        source: name,
        returns_set: false,
        volatility: Volatility::Volatile,
        strict: arg.is_some(),
        leakproof: false,
        parallel: 'u',
        variadic: None,
        result,
        args: arg.into_iter().collect(),
        all_args: Box::default(),
        arg_modes: Box::default(),
        arg_names: Box::default(),
        defaults: Box::default(),
        extension: Some(NAME),
    };
    [
        handler(13_560, "plpgsql_call_handler", None, LANGUAGE_HANDLER_TYPE),
        handler(13_561, "plpgsql_inline_handler", Some(INTERNAL_TYPE), SqlType::VOID.oid),
        handler(13_562, "plpgsql_validator", Some(SqlType::OID.oid), SqlType::VOID.oid),
    ]
}
