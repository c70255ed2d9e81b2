//! Makes a repeated evaluation of one expression take the same path as the earlier ones.

use expr::{Datum, Environment, EvalContext, EvalResult, FunctionId, SqlType};
use parking_lot::Mutex;

use crate::Host;

/// The session as one expression sees it for one row. It records the result of every call that has a side effect or
/// depends on changing state. After [`Replay::rewind`] the same calls return the recorded results, so each call takes
/// effect once, in the order of evaluation.
pub(super) struct Replay<'f> {
    functions: &'f dyn Host,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    results: Vec<Datum>,
    /// Results that the current evaluation has used.
    used: usize,
}

impl<'f> Replay<'f> {
    pub fn new(functions: &'f dyn Host) -> Replay<'f> {
        Replay { functions, log: Mutex::default() }
    }

    pub fn rewind(&self) {
        self.log.lock().used = 0;
    }

    fn once(&self, call: impl FnOnce() -> EvalResult<Datum>) -> EvalResult<Datum> {
        let log = &mut *self.log.lock();
        if log.used == log.results.len() {
            log.results.push(call()?);
        }
        log.used += 1;
        Ok(log.results[log.used - 1].clone())
    }

    fn integer_once(&self, call: impl FnOnce() -> EvalResult<i64>) -> EvalResult<i64> {
        match self.once(|| call().map(Datum::Int8))? {
            Datum::Int8(value) => Ok(value),
            other => unreachable!("a repeated evaluation makes the same calls, and this one returned {other:?}"),
        }
    }
}

impl Environment for Replay<'_> {
    fn call(&self, function: FunctionId, args: &[&Datum], ctx: &EvalContext<'_>) -> EvalResult<Datum> {
        self.once(|| self.functions.call(function, args, &EvalContext { environment: self.functions, ..*ctx }))
    }

    fn random_u64(&self) -> EvalResult<u64> {
        self.integer_once(|| self.functions.random_u64().map(u64::cast_signed)).map(i64::cast_unsigned)
    }

    fn clock_time(&self, ctx: &EvalContext<'_>) -> i64 {
        self.integer_once(|| Ok(self.functions.clock_time(ctx))).unwrap_or(ctx.statement_time)
    }

    fn oid_of_name(&self, kind: SqlType, name: &str) -> EvalResult<Option<u32>> {
        self.functions.oid_of_name(kind, name)
    }

    fn name_of_oid(&self, kind: SqlType, oid: u32) -> Option<String> {
        self.functions.name_of_oid(kind, oid)
    }

    fn array_nulls(&self) -> bool {
        self.functions.array_nulls()
    }

    fn quotes_all_identifiers(&self) -> bool {
        self.functions.quotes_all_identifiers()
    }

    fn check_cancelled(&self) -> EvalResult<()> {
        self.functions.check_cancelled()
    }

    fn format_type(&self, ty: SqlType) -> String {
        self.functions.format_type(ty)
    }
}
