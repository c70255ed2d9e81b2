//! Calls user-defined functions, and reuses the results of those that are STABLE or IMMUTABLE.
//!
//! Such a function reads at the snapshot of the statement that calls it. Its result for the same arguments therefore holds as
//! long as that snapshot, the catalog, the role and the settings do. The label alone is not trusted: the result of a call
//! that has written, or has used a volatile function such as `nextval`, is not reused.

use std::sync::Arc;

use catalog::Catalog;
use env::sync::Mutex;
use env::{FastPath, Reservation};
use foldhash::fast::FixedState;
use functions::{Routine, Volatility};
use hashbrown::HashMap;
use sqlstate::SqlResult;
use txn::Snapshot;
use types::{Datum, Oid, SqlType, spilled};

use crate::host::Session;
use crate::{Context, SettingsMark};

/// The memo starts again when it has this size, or the following fraction of the statement's memory.
const BYTES_MAX: usize = 8 << 20;
const MEMORY_SHARES: usize = 32;
const ENTRY_BYTES: usize = 80;

/// Larger arguments seldom repeat, and may cost more to compare than the call does.
const ARGUMENT_BYTES_MAX: usize = 16 << 10;

/// A function is no longer looked up after this many misses since its last hit.
const MISSES_MAX: usize = 8192;

/// The results of one statement's calls.
#[derive(Default)]
pub struct CallMemo(Mutex<Option<Results>>);

struct Results {
    snapshot: Snapshot,
    catalog: Arc<Catalog>,
    settings: Box<dyn SettingsMark>,
    functions: Vec<Function>,
    held: Reservation,
}

/// The results of one function, for one choice of types if it is polymorphic.
struct Function {
    oid: Oid,
    arg_types: Vec<SqlType>,
    ty: SqlType,
    /// The rows, by the encoded arguments. Equal values such as 1.0 and 1.00 can give different results.
    rows: HashMap<Vec<u8>, Arc<[Datum]>, FixedState>,
    misses: usize,
}

/// A call of a user-defined function whose results have type `ty`.
pub(crate) struct RoutineCall<'a> {
    pub routine: &'a Routine,
    pub arg_types: &'a [SqlType],
    pub ty: SqlType,
}

enum Lookup {
    Hit(Arc<[Datum]>),
    Miss(Miss),
    /// The result cannot be reused.
    Bypass,
}

struct Miss {
    key: Vec<u8>,
    /// See [`crate::host::Calls::effect_count`].
    effects_before: u64,
}

impl RoutineCall<'_> {
    /// Calls a function that returns one value.
    pub async fn value(&self, ctx: &Context, args: Vec<Datum>) -> SqlResult<Datum> {
        let session = ctx.session()?;
        let lookup = self.look_up(ctx, session, &args);
        if let Lookup::Hit(rows) = lookup {
            return Ok(rows[0].clone());
        }
        let value = session.call_routine(ctx, self.routine, args, self.arg_types, self.ty).await?;
        if let Lookup::Miss(miss) = lookup {
            self.remember(ctx, session, miss, std::slice::from_ref(&value));
        }
        Ok(value)
    }

    /// Calls a function that returns a set.
    pub async fn set(
        &self,
        ctx: &Context,
        args: Vec<Datum>,
    ) -> SqlResult<Box<dyn Iterator<Item = SqlResult<Datum>> + Send>> {
        let session = ctx.session()?;
        let lookup = self.look_up(ctx, session, &args);
        if let Lookup::Hit(rows) = lookup {
            return Ok(Box::new((0..rows.len()).map(move |index| Ok(rows[index].clone()))));
        }
        let rows = session.call_routine_set(ctx, self.routine, args, self.arg_types, self.ty).await?;
        match lookup {
            Lookup::Miss(miss) if rows.is_in_memory_within(bytes_max(ctx)) => {
                let rows = rows.collect::<SqlResult<Vec<_>>>()?;
                self.remember(ctx, session, miss, &rows);
                Ok(Box::new(rows.into_iter().map(Ok)))
            }
            _ => Ok(Box::new(rows)),
        }
    }

    fn look_up(&self, ctx: &Context, session: &dyn Session, args: &[Datum]) -> Lookup {
        // The state of an aggregate does not repeat.
        let is_candidate = self.routine.volatility != Volatility::Volatile
            && self.routine.aggregate_owner.is_none()
            && ctx.fast_paths().allow(FastPath::CallMemo, 1);
        let Some(effects_before) = is_candidate.then(|| session.effect_count(ctx)).flatten() else {
            return Lookup::Bypass;
        };
        let mut memo = ctx.shared.calls.0.lock();
        memo.take_if(|results| !results.are_current(ctx, session));
        let function = memo.get_or_insert_with(|| Results::new(ctx, session)).function(self);
        if function.misses >= MISSES_MAX {
            return Lookup::Bypass;
        }
        function.misses += 1;
        if args.iter().map(Datum::heap_bytes).sum::<usize>() > ARGUMENT_BYTES_MAX {
            return Lookup::Bypass;
        }
        let mut key = Vec::new();
        spilled::put_row(&mut key, args.iter());
        let Some(rows) = function.rows.get(&key) else { return Lookup::Miss(Miss { key, effects_before }) };
        function.misses = 0;
        ctx.fast_paths().count(FastPath::CallMemo);
        Lookup::Hit(rows.clone())
    }

    fn remember(&self, ctx: &Context, session: &dyn Session, miss: Miss, rows: &[Datum]) {
        let row_bytes: usize = rows.iter().map(|row| size_of::<Datum>() + row.heap_bytes()).sum();
        let bytes = ENTRY_BYTES + miss.key.len() + row_bytes;
        if bytes > bytes_max(ctx) || session.effect_count(ctx) != Some(miss.effects_before) {
            return;
        }
        let mut memo = ctx.shared.calls.0.lock();
        let Some(results) = memo.as_mut() else { return };
        if results.held.bytes() + bytes > bytes_max(ctx) {
            results.clear();
        }
        if results.held.grow(bytes).is_ok() {
            results.function(self).rows.insert(miss.key, rows.into());
        }
    }
}

impl Results {
    fn new(ctx: &Context, session: &dyn Session) -> Results {
        Results {
            snapshot: ctx.snapshot(),
            catalog: session.session_catalog(),
            settings: session.mark_settings(),
            functions: Vec::new(),
            held: ctx.reservation(),
        }
    }

    fn are_current(&mut self, ctx: &Context, session: &dyn Session) -> bool {
        self.snapshot == ctx.snapshot()
            && self.settings.is_current()
            && Arc::ptr_eq(&self.catalog, &session.session_catalog())
    }

    fn function(&mut self, call: &RoutineCall<'_>) -> &mut Function {
        let (oid, ty) = (call.routine.oid, call.ty);
        let is_called = |known: &Function| known.oid == oid && known.arg_types == call.arg_types && known.ty == ty;
        let position = self.functions.iter().position(is_called).unwrap_or_else(|| {
            let arg_types = call.arg_types.to_vec();
            self.functions.push(Function { oid, arg_types, ty, rows: HashMap::default(), misses: 0 });
            self.functions.len() - 1
        });
        &mut self.functions[position]
    }

    /// Keeps the counts of misses.
    fn clear(&mut self) {
        self.functions.iter_mut().for_each(|function| function.rows = HashMap::default());
        self.held.clear();
    }
}

fn bytes_max(ctx: &Context) -> usize {
    BYTES_MAX.min(ctx.shared.memory.limit_bytes() / MEMORY_SHARES)
}
