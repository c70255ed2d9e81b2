//! CREATE AGGREGATE.

use catalog::{AggregateDefinition, ArgMode, Language, Parameter, RoutineDescriptor, RoutineKind, Volatility};
use functions::resolve::{CallShape, Coercion, Resolver, is_polymorphic};
use functions::{Expr, Function, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateAggregate, ObjectName};
use types::casts::CastContext;
use types::{CastMethod, Datum, Definitions, Oid, SqlType, TypeCategory};

use crate::editor::lookup;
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
    "sspace",
    "finalfunc_modify",
    "msfunc",
    "minvfunc",
    "mstype",
    "msspace",
    "mfinalfunc",
    "mfinalfunc_extra",
    "mfinalfunc_modify",
    "minitcond",
    "serialfunc",
    "deserialfunc",
];

pub async fn create(editor: &mut Editor<'_>, create: &CreateAggregate) -> SqlResult<()> {
    let list = DefinitionList(&create.definitions);
    if create.direct_count.is_some() || list.has("hypothetical") {
        return Err(SqlError::not_supported("a user-defined ordered-set aggregate"));
    }
    for name in list.unknown(ATTRIBUTES) {
        editor.warning(sqlstate::SYNTAX_ERROR, format!("aggregate attribute \"{name}\" not recognized"));
    }
    let schema = editor.creation_schema(&create.name).await?;
    let mut routine = RoutineDescriptor {
        owner: editor.cx.user,
        language: Language::Internal,
        volatility: Volatility::Immutable,
        parallel: attributes::parallel(list.text("parallel")?.as_deref().unwrap_or("unsafe"))?,
        parameters: parameter_list(editor, create, &list)?,
        ..RoutineDescriptor::new(editor.oid().await?, editor.database(), schema, create.name.name.as_str(), Oid(0))
    };
    let (definition, result) = definition(editor, &list, &routine.signature())?;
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
    let missing = |name: &str| {
        SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, format!("aggregate {name} must be specified"))
    };
    let state = list.ty(editor, "stype")?.or(list.ty(editor, "stype1")?).ok_or_else(|| missing("stype"))?;
    let name = list.name("sfunc")?.or(list.name("sfunc1")?).ok_or_else(|| missing("sfunc"))?;
    if SqlType::from(state).category() == TypeCategory::Pseudo && !is_polymorphic(state) {
        return Err(SqlError::not_supported(format!(
            "an aggregate with the transition data type {}",
            editor.type_name(state)
        )));
    }
    parameters::check_determined(editor, state, inputs, "transition")?;
    let arguments: Vec<Oid> = [state].into_iter().chain(inputs.iter().copied()).collect();
    let (transition, next_state) = support_function(editor, &name, &arguments)?;
    if next_state != state {
        let message = format!("return type of transition function {name} is not {}", editor.type_name(state));
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    let mut definition = AggregateDefinition::new(Oid(transition.id().0), state);
    definition.initial = list.text("initcond")?.or(list.text("initcond1")?);
    check_initial(editor, &definition, &transition, inputs)?;
    definition.finish_extra = list.flag("finalfunc_extra")?;
    let final_arguments = if definition.finish_extra { &arguments[..] } else { &arguments[..1] };
    let finish = list.name("finalfunc")?.map(|name| support_function(editor, &name, final_arguments)).transpose()?;
    if definition.finish_extra && finish.as_ref().is_some_and(|(function, _)| function.strict()) {
        let message = "final function with extra arguments must not be declared STRICT";
        return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message));
    }
    definition.finish = finish.as_ref().map(|(function, _)| Oid(function.id().0));
    let combine = list.name("combinefunc")?.map(|name| support_function(editor, &name, &[state, state])).transpose()?;
    definition.combine = combine.map(|(function, _)| Oid(function.id().0));
    if let (Some(name), &[input]) = (list.name("sortop")?, inputs) {
        definition.sort_operator =
            operator::find(editor, lookup::schema_of(&name), name.name.as_str(), Some(input), input);
    }
    Ok((definition, finish.map_or(state, |(_, result)| result)))
}

fn check_initial(
    editor: &Editor<'_>,
    definition: &AggregateDefinition,
    transition: &Function,
    inputs: &[Oid],
) -> SqlResult<()> {
    let is_state = |input: &Oid| {
        let base = editor.definitions().erase_domain((*input).into()).oid;
        let relabelled = if base == SqlType::VARCHAR.oid { SqlType::TEXT.oid } else { base };
        [*input, base, relabelled].contains(&definition.state_type)
    };
    match &definition.initial {
        Some(text) if !is_polymorphic(definition.state_type) => {
            let literal = Expr::Const { value: Datum::text(text.as_str()), ty: SqlType::UNKNOWN };
            editor.convert(literal, definition.state_type.into(), CastContext::Explicit).map(drop)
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
            let (definitions, shape) = (editor.definitions(), CallShape { types, names: &[], variadic: false });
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
