//! CREATE AGGREGATE.

use catalog::{
    AggregateDefinition, ArgMode, Language, MovingAggregate, Parameter, RoutineDescriptor, RoutineKind, Volatility,
};
use functions::resolve::{CallShape, Coercion, Resolver, is_polymorphic};
use functions::{Expr, Function, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateAggregate, ObjectName};
use types::casts::CastContext;
use types::{CastMethod, Datum, Definitions, Oid, SqlType, TypeCategory};

use crate::editor::{creation, lookup};
use crate::options::definition::DefinitionList;
use crate::routine::{attributes, operator, parameters, signature};
use crate::{Editor, routine};

/// The attributes from `sspace` on only permit optimisations, which do not change any result.
const ATTRIBUTES: &[&str] = &[
    "sfunc",
    "sfunc1",
    "stype",
    "stype1",
    "initcond",
    "initcond1",
    "finalfunc",
    "finalfunc_extra",
    "combinefunc",
    "sortop",
    "basetype",
    "parallel",
    "msfunc",
    "minvfunc",
    "mstype",
    "mfinalfunc",
    "mfinalfunc_extra",
    "minitcond",
    "sspace",
    "msspace",
    "finalfunc_modify",
    "mfinalfunc_modify",
    "serialfunc",
    "deserialfunc",
];

pub async fn create(editor: &mut Editor<'_>, create: &CreateAggregate) -> SqlResult<()> {
    let list = DefinitionList(&create.definitions);
    if create.direct_count.is_some() || list.has("hypothetical") {
        return Err(SqlError::not_supported("a user-defined ordered-set aggregate"));
    }
    for name in list.unknown(ATTRIBUTES) {
        editor.notices().warning(sqlstate::SYNTAX_ERROR, format!("aggregate attribute \"{name}\" not recognized"));
    }
    let schema = creation::schema(editor, &create.name).await?;
    let mut routine = RoutineDescriptor {
        owner: editor.cx.user,
        language: Language::Internal,
        volatility: Volatility::Immutable,
        parallel: attributes::parallel(list.text("parallel")?.as_deref().unwrap_or("unsafe"))?,
        parameters: parameter_list(editor, create, &list)?,
        ..RoutineDescriptor::new(
            editor.cx.new_oid().await?,
            editor.database(),
            schema,
            create.name.name.as_str(),
            Oid(0),
        )
    };
    let (mut definition, result) = definition(editor, &list, &routine.signature())?;
    definition.moving = moving_aggregate(editor, &list, &routine.signature(), result)?;
    (routine.kind, routine.result) = (RoutineKind::Aggregate(definition), result);
    parameters::check_polymorphism(editor, &routine)?;
    routine::create::replace_existing(editor, &mut routine, create.or_replace)?;
    editor.save(routine);
    Ok(())
}

fn parameter_list(
    editor: &Editor<'_>,
    create: &CreateAggregate,
    list: &DefinitionList<'_>,
) -> SqlResult<Vec<Parameter>> {
    match (&create.parameters, list.text("basetype")?) {
        (Some(_), Some(_)) => Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "basetype is redundant with aggregate input type specification",
        )),
        (Some(written), None) => parameters::bind(editor, written, false),
        (None, Some(name)) if name.eq_ignore_ascii_case("any") => Ok(Vec::new()),
        (None, Some(_)) => {
            Ok(list.ty(editor, "basetype")?.map(|ty| Parameter::new(None, ArgMode::In, ty)).into_iter().collect())
        }
        (None, None) => {
            Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "aggregate input type must be specified"))
        }
    }
}

/// Returns the result type too.
fn definition(editor: &Editor<'_>, list: &DefinitionList<'_>, inputs: &[Oid]) -> SqlResult<(AggregateDefinition, Oid)> {
    let missing = |name: &str| invalid(format!("aggregate {name} must be specified"));
    let state = list.ty(editor, "stype")?.or(list.ty(editor, "stype1")?).ok_or_else(|| missing("stype"))?;
    let clauses = Clauses {
        state,
        transition: list.name("sfunc")?.or(list.name("sfunc1")?).ok_or_else(|| missing("sfunc"))?,
        initial: list.text("initcond")?.or(list.text("initcond1")?),
        finish: list.name("finalfunc")?,
        finish_extra: list.flag("finalfunc_extra")?,
    };
    let (mut definition, _, result) = implementation(editor, clauses, inputs)?;
    let combine = list.name("combinefunc")?.map(|name| support_function(editor, &name, &[state, state])).transpose()?;
    definition.combine = combine.map(|(function, _)| Oid(function.id().0));
    if let (Some(name), &[input]) = (list.name("sortop")?, inputs) {
        definition.sort_operator =
            operator::find(editor, lookup::schema_of(&name), name.name.as_str(), Some(input), input);
    }
    Ok((definition, result))
}

/// `result` is the result type of the plain implementation.
fn moving_aggregate(
    editor: &Editor<'_>,
    list: &DefinitionList<'_>,
    inputs: &[Oid],
    result: Oid,
) -> SqlResult<Option<MovingAggregate>> {
    let Some(state) = list.ty(editor, "mstype")? else {
        return match ["msfunc", "minvfunc", "mfinalfunc", "minitcond"].into_iter().find(|name| list.has(name)) {
            Some(name) => Err(invalid(format!("aggregate {name} must not be specified without mstype"))),
            None => Ok(None),
        };
    };
    let required = |name: &str| {
        list.name(name)?.ok_or_else(|| invalid(format!("aggregate {name} must be specified when mstype is specified")))
    };
    let (transition, inverse) = (required("msfunc")?, required("minvfunc")?);
    let clauses = Clauses {
        state,
        transition,
        initial: list.text("minitcond")?,
        finish: list.name("mfinalfunc")?,
        finish_extra: list.flag("mfinalfunc_extra")?,
    };
    let (forward, is_strict, own_result) = implementation(editor, clauses, inputs)?;
    let inverse = transition_function(editor, &inverse, state, inputs, "inverse transition")?;
    if inverse.strict() != is_strict {
        return Err(invalid("strictness of aggregate's forward and inverse transition functions must match"));
    }
    if own_result != result {
        let [moving, plain] = [own_result, result].map(|ty| editor.lookup().type_name(ty));
        return Err(invalid(format!(
            "moving-aggregate implementation returns type {moving}, but plain implementation returns type {plain}"
        )));
    }
    let AggregateDefinition { transition, state_type, initial, finish, finish_extra, .. } = forward;
    Ok(Some(MovingAggregate { transition, inverse: Oid(inverse.id().0), state_type, initial, finish, finish_extra }))
}

/// The clauses that the plain and the moving implementation both have.
struct Clauses {
    state: Oid,
    transition: ObjectName,
    initial: Option<String>,
    finish: Option<ObjectName>,
    finish_extra: bool,
}

/// Also returns whether the transition function is strict, and the result type.
fn implementation(
    editor: &Editor<'_>,
    clauses: Clauses,
    inputs: &[Oid],
) -> SqlResult<(AggregateDefinition, bool, Oid)> {
    let state = clauses.state;
    if SqlType::from(state).category() == TypeCategory::Pseudo && !is_polymorphic(state) {
        return Err(SqlError::not_supported(format!(
            "an aggregate with the transition data type {}",
            editor.lookup().type_name(state)
        )));
    }
    parameters::check_determined(editor, state, inputs, "transition")?;
    let transition = transition_function(editor, &clauses.transition, state, inputs, "transition")?;
    let mut definition = AggregateDefinition::new(Oid(transition.id().0), state);
    (definition.initial, definition.finish_extra) = (clauses.initial, clauses.finish_extra);
    check_initial(editor, &definition, &transition, inputs)?;
    let final_arguments = [&[state][..], if definition.finish_extra { inputs } else { &[] }].concat();
    let finish = clauses.finish.map(|name| support_function(editor, &name, &final_arguments)).transpose()?;
    if definition.finish_extra && finish.as_ref().is_some_and(|(function, _)| function.strict()) {
        return Err(invalid("final function with extra arguments must not be declared STRICT"));
    }
    definition.finish = finish.as_ref().map(|(function, _)| Oid(function.id().0));
    Ok((definition, transition.strict(), finish.map_or(state, |(_, result)| result)))
}

/// A function from a state and the inputs to the next state. The error calls it a `role` function.
fn transition_function(
    editor: &Editor<'_>,
    name: &ObjectName,
    state: Oid,
    inputs: &[Oid],
    role: &str,
) -> SqlResult<Function> {
    let (function, next_state) = support_function(editor, name, &[&[state][..], inputs].concat())?;
    if next_state != state {
        let message = format!("return type of {role} function {name} is not {}", editor.lookup().type_name(state));
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    Ok(function)
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message)
}

fn check_initial(
    editor: &Editor<'_>,
    definition: &AggregateDefinition,
    transition: &Function,
    inputs: &[Oid],
) -> SqlResult<()> {
    let is_state = |input: &Oid| {
        let base = editor.lookup().definitions().erase_domain((*input).into()).oid;
        let relabelled = if base == SqlType::VARCHAR.oid { SqlType::TEXT.oid } else { base };
        [*input, base, relabelled].contains(&definition.state_type)
    };
    match &definition.initial {
        Some(text) if !is_polymorphic(definition.state_type) => {
            let literal = Expr::Const { value: Datum::text(text.as_str()), ty: SqlType::UNKNOWN };
            editor.binder().convert(literal, definition.state_type.into(), CastContext::Explicit).map(drop)
        }
        // The first input becomes the state.
        None if transition.strict() && !inputs.first().is_some_and(is_state) => Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "must not omit initial value when transition function is strict and transition type is not compatible with input type",
        )),
        _ => Ok(()),
    }
}

/// A function that takes these types, or binary-coercible ones, and its result type for them.
fn support_function(editor: &Editor<'_>, name: &ObjectName, types: &[Oid]) -> SqlResult<(Function, Oid)> {
    let (function, result) = match signature::exact(editor, name, types) {
        Ok(function) => (function.clone(), function.result()),
        Err(missing) => {
            let (definitions, shape) =
                (editor.lookup().definitions(), CallShape { types, names: &[], variadic: false });
            let found = Resolver::new(&definitions)
                .function(lookup::schema_of(name), name.name.as_str(), shape)
                .map_err(|_| missing)?;
            let is_binary = |(given, wanted): (&Oid, &Oid)| {
                let coercion = Resolver::new(&definitions).coercion(*given, *wanted, CastContext::Implicit);
                coercion == Some(Coercion::Cast(CastMethod::Relabel))
            };
            if found.arg_types.len() != types.len() || !types.iter().zip(&found.arg_types).all(is_binary) {
                let arguments = signature::type_list(editor, found.function.args());
                let message = format!("function {name}({arguments}) requires run-time type coercion");
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
            (found.function, found.result)
        }
    };
    if function.returns_set() || function.kind() != FunctionKind::Function {
        let message =
            format!("function {name}({}) does not return a single value", signature::type_list(editor, types));
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    Ok((function, result))
}
