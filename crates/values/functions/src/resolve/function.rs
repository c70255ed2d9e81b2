//! Function resolution, with named, default and VARIADIC arguments.

use sqlstate::{SqlError, SqlResult};
use types::{Oid, SqlType};

use super::select::{Candidate, NoChoice};
use super::{Resolver, UNKNOWN, is_polymorphic};
use crate::Function;

/// The arguments of a call, as they are written.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallShape<'a> {
    /// The types of all arguments; named arguments come last.
    pub types: &'a [Oid],
    /// The names of the last arguments (`name => value`).
    pub names: &'a [&'a str],
    /// The last argument is marked VARIADIC.
    pub variadic: bool,
}

/// The chosen overload. None of the types is polymorphic.
#[derive(Clone, Debug)]
pub struct FunctionMatch {
    pub function: Function,
    /// The source of each argument, in declaration order.
    pub args: Vec<ArgSource>,
    /// The type to which each of `args` must be converted. It is the given type where `"any"` or `record` is declared.
    pub arg_types: Vec<Oid>,
    /// The arguments from this position on are collected into one array. Never set for `VARIADIC "any"`.
    pub variadic_from: Option<usize>,
    pub result: Oid,
    /// The OUT, INOUT and TABLE columns.
    pub outputs: Vec<(String, Oid)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArgSource {
    /// The argument at this position of the call.
    Given(usize),
    /// The default of the argument at this position of the declaration ([`Function::default_of`]).
    Default(usize),
}

/// An overload whose arguments agree with the call in number and names.
struct Overload {
    function: Function,
    /// The declared types of the given arguments, in the order of the call.
    declared: Vec<Oid>,
    sources: Vec<ArgSource>,
    /// The VARIADIC parameter takes separate arguments.
    expanded: bool,
    /// Another overload of the same schema takes the same arguments.
    ambiguous: bool,
}

impl Candidate for Overload {
    fn args(&self) -> &[Oid] {
        &self.declared
    }
}

impl Resolver<'_> {
    /// The error is 42883 if no overload fits and 42725 if several do. `name(x)` can also be a cast: see
    /// [`Resolver::is_function_style_cast`].
    pub fn function(&self, schema: Option<&str>, name: &str, call: CallShape<'_>) -> SqlResult<FunctionMatch> {
        let candidates = self.definitions.functions(schema, name);
        let mut overloads = visible(candidates.into_iter().filter_map(|function| overload(function, call)));
        let chosen = match overloads.iter().position(|overload| overload.declared == call.types) {
            Some(exact) => Ok(overloads.swap_remove(exact)),
            None => self.select(overloads, call.types),
        };
        match chosen {
            Ok(overload) if overload.ambiguous => Err(self.no_function(NoChoice::Ambiguous, schema, name, call)),
            Ok(overload) => self.instantiate_overload(overload, call),
            Err(reason) => Err(self.no_function(reason, schema, name, call)),
        }
    }

    fn instantiate_overload(&self, overload: Overload, call: CallShape<'_>) -> SqlResult<FunctionMatch> {
        let Overload { function, declared, sources, expanded, .. } = overload;
        let types_of = |source: &ArgSource| match *source {
            ArgSource::Given(position) => (call.types[position], declared[position]),
            ArgSource::Default(position) => {
                (function.default_of(position).map_or(UNKNOWN, |default| default.ty().oid), function.args()[position])
            }
        };
        let (actual, declared): (Vec<Oid>, Vec<Oid>) = sources.iter().map(types_of).unzip();
        let bindings = self.bind_polymorphic(&actual, &declared).ok_or_else(|| {
            SqlError::new(sqlstate::DATATYPE_MISMATCH, "arguments declared with polymorphic types are not all alike")
        })?;
        let arg_type = |(&actual, &declared): (&Oid, &Oid)| match SqlType::from(declared) {
            SqlType::ANY => Ok(actual),
            SqlType::RECORD | SqlType::RECORD_ARRAY if actual != UNKNOWN => Ok(actual),
            _ => self.concrete_type(&bindings, declared),
        };
        let arg_types = actual.iter().zip(&declared).map(arg_type).collect::<SqlResult<_>>()?;
        let mut outputs = function.outputs();
        for (_, ty) in outputs.iter_mut().filter(|(_, ty)| is_polymorphic(*ty)) {
            *ty = self.concrete_type(&bindings, *ty)?;
        }
        let collects = expanded && function.variadic() != Some(SqlType::ANY.oid);
        Ok(FunctionMatch {
            args: sources,
            arg_types,
            variadic_from: collects.then(|| function.args().len() - 1),
            result: self.concrete_type(&bindings, function.result())?,
            outputs,
            function,
        })
    }

    fn no_function(&self, reason: NoChoice, schema: Option<&str>, name: &str, call: CallShape<'_>) -> SqlError {
        let positional = call.types.len() - call.names.len();
        let describe = |(position, oid): (usize, &Oid)| match position.checked_sub(positional) {
            Some(named) => format!("{} => {}", call.names[named], self.definitions.describe_type(*oid)),
            None => self.definitions.describe_type(*oid),
        };
        let args = call.types.iter().enumerate().map(describe).collect::<Vec<_>>().join(", ");
        let schema = schema.map_or(String::new(), |schema| format!("{schema}."));
        let (state, problem, hint) = match reason {
            NoChoice::Missing => (
                sqlstate::UNDEFINED_FUNCTION,
                "does not exist",
                "No function matches the given name and argument types.",
            ),
            NoChoice::Ambiguous => {
                (sqlstate::AMBIGUOUS_FUNCTION, "is not unique", "Could not choose a best candidate function.")
            }
        };
        SqlError::new(state, format!("function {schema}{name}({args}) {problem}"))
            .with_hint(format!("{hint} You might need to add explicit type casts."))
    }
}

/// Assigns the arguments of the call to the parameters of `function`, if their count and names allow it.
fn overload(function: Function, call: CallShape<'_>) -> Option<Overload> {
    let (given, parameters) = (call.types.len(), function.args());
    let expands = !call.variadic && call.names.is_empty() && given >= parameters.len();
    if let Some(element) = function.variadic().filter(|_| expands) {
        let fixed = &parameters[..parameters.len() - 1];
        let declared = fixed.iter().copied().chain(std::iter::repeat(element)).take(given).collect();
        let sources = (0..given).map(ArgSource::Given).collect();
        return Some(Overload { function, declared, sources, expanded: true, ambiguous: false });
    }
    // A VARIADIC parameter can be passed by name only together with the keyword.
    if given > parameters.len() || function.variadic().is_some() && !call.variadic && !call.names.is_empty() {
        return None;
    }
    let mut sources: Vec<ArgSource> = (0..parameters.len()).map(ArgSource::Default).collect();
    let mut declared = Vec::with_capacity(given);
    let positional = given - call.names.len();
    for position in 0..given {
        let parameter = match position.checked_sub(positional) {
            Some(named) => function.position_of_arg(call.names[named])?,
            None => position,
        };
        if let ArgSource::Given(_) = std::mem::replace(&mut sources[parameter], ArgSource::Given(position)) {
            return None;
        }
        declared.push(parameters[parameter]);
    }
    let is_complete = sources[..function.required_args()].iter().all(|source| matches!(source, ArgSource::Given(_)));
    is_complete.then_some(Overload { function, declared, sources, expanded: false, ambiguous: false })
}

/// Keeps one of the overloads that take the same types: that of the earliest schema, and there the one that is not variadic.
fn visible(overloads: impl Iterator<Item = Overload>) -> Vec<Overload> {
    let mut kept: Vec<Overload> = Vec::new();
    for overload in overloads {
        match kept.iter_mut().find(|earlier| earlier.declared == overload.declared) {
            None => kept.push(overload),
            Some(earlier) if earlier.function.schema() != overload.function.schema() => {}
            // An overload that stands for a new parameter yields to the original function.
            Some(_) if types::procs::is_addition(overload.function.id()) => {}
            Some(earlier) if earlier.expanded && !overload.expanded => *earlier = overload,
            Some(earlier) => earlier.ambiguous |= earlier.expanded == overload.expanded,
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::BuiltIn;

    fn function(name: &str, call: CallShape<'_>) -> SqlResult<FunctionMatch> {
        Resolver::new(&BuiltIn).function(None, name, call)
    }

    fn resolve(name: &str, types: &[SqlType]) -> SqlResult<FunctionMatch> {
        let types: Vec<Oid> = types.iter().map(|ty| ty.oid).collect();
        function(name, CallShape { types: &types, ..Default::default() })
    }

    fn check(name: &str, types: &[SqlType], args: &[SqlType], result: SqlType) {
        let found = resolve(name, types).unwrap_or_else(|error| panic!("{name}{types:?}: {error}"));
        let args: Vec<Oid> = args.iter().map(|ty| ty.oid).collect();
        assert_eq!((found.arg_types, found.result), (args, result.oid), "{name}{types:?}");
    }

    #[test]
    fn arguments_find_their_overload() {
        use SqlType as T;
        check("abs", &[T::INT4], &[T::INT4], T::INT4);
        check("abs", &[T::UNKNOWN], &[T::FLOAT8], T::FLOAT8);
        check("round", &[T::INT4], &[T::FLOAT8], T::FLOAT8);
        check("round", &[T::NUMERIC, T::INT4], &[T::NUMERIC, T::INT4], T::NUMERIC);
        check("length", &[T::VARCHAR], &[T::TEXT], T::INT4);
        check("length", &[T::UNKNOWN], &[T::TEXT], T::INT4);
        check("sum", &[T::INT4], &[T::INT4], T::INT8);
        check("sum", &[T::FLOAT4], &[T::FLOAT4], T::FLOAT4);
        check("count", &[T::INT4], &[T::INT4], T::INT8);
        check("count", &[], &[], T::INT8);
        check("max", &[T::VARCHAR], &[T::TEXT], T::TEXT);
        check("array_agg", &[T::INT4], &[T::INT4], T::INT4_ARRAY);
        check("array_append", &[T::INT4_ARRAY, T::INT4], &[T::INT4_ARRAY, T::INT4], T::INT4_ARRAY);
        check("array_length", &[T::TEXT_ARRAY, T::INT4], &[T::TEXT_ARRAY, T::INT4], T::INT4);
        check("unnest", &[T::TEXT_ARRAY], &[T::TEXT_ARRAY], T::TEXT);
        check("concat", &[T::INT4, T::UNKNOWN], &[T::INT4, T::UNKNOWN], T::TEXT);
        check("date_trunc", &[T::UNKNOWN, T::DATE], &[T::TEXT, T::TIMESTAMPTZ], T::TIMESTAMPTZ);
        check("generate_series", &[T::INT4, T::INT8], &[T::INT8, T::INT8], T::INT8);
        check("substring", &[T::UNKNOWN, T::INT4], &[T::TEXT, T::INT4], T::TEXT);
    }

    #[test]
    fn defaults_names_and_variadics() {
        let days = CallShape { types: &[SqlType::INT4.oid], names: &["days"], variadic: false };
        let found = function("make_interval", days).unwrap();
        assert_eq!(found.args[3], ArgSource::Given(0));
        assert_eq!(found.args[2], ArgSource::Default(2));
        assert_eq!(found.args.len(), 7);
        let path = [SqlType::JSONB, SqlType::UNKNOWN, SqlType::UNKNOWN];
        let found = resolve("jsonb_extract_path", &path).unwrap();
        assert_eq!((found.variadic_from, &found.arg_types[1..]), (Some(1), &[SqlType::TEXT.oid; 2][..]));
        assert_eq!(resolve("concat", &[SqlType::INT4]).unwrap().variadic_from, None);
    }

    #[test]
    fn errors_say_what_is_missing() {
        let error = resolve("lower", &[SqlType::INT4]).unwrap_err().0;
        assert_eq!((error.state.as_str(), &error.message[..]), ("42883", "function lower(integer) does not exist"));
        let error = resolve("nosuch", &[SqlType::INT4, SqlType::UNKNOWN]).unwrap_err().0;
        assert_eq!(&error.message[..], "function nosuch(integer, unknown) does not exist");
        let error = resolve("date_trunc", &[SqlType::UNKNOWN]).unwrap_err().0;
        assert_eq!(error.state.as_str(), "42883");
        assert_eq!(
            resolve("generate_series", &[SqlType::UNKNOWN, SqlType::UNKNOWN]).unwrap_err().0.state.as_str(),
            "42725"
        );
        assert!(Resolver::new(&BuiltIn).is_function_style_cast(SqlType::INT4.oid, SqlType::TEXT.oid));
    }
}
