//! CREATE OPERATOR.

use catalog::{OperatorDescriptor, ShellOperator};
use functions::ExprDefinitions;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ObjectName, ObjectReference, Signature};
use types::Oid;

use crate::Editor;
use crate::editor::creation;
use crate::editor::lookup::schema_of;
use crate::options::definition::DefinitionList;
use crate::routine::signature;

/// The user-defined operator that a DROP, ALTER or COMMENT names.
pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<Oid> {
    let Some(Signature::Operands(left, Some(right))) = object.signature.as_deref() else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "postfix operators are not supported"));
    };
    let left = left.as_ref().map(|ty| editor.binder().bind_type(ty)).transpose()?.map(|ty| ty.oid);
    let (symbol, right) = (object.name.name.as_str(), editor.binder().bind_type(right)?.oid);
    let shown = format!(
        "{} {symbol} {}",
        left.map(|ty| editor.lookup().type_name(ty)).unwrap_or_default(),
        editor.lookup().type_name(right)
    );
    match find(editor, editor.lookup().qualifier(&object.name)?, symbol, left, right) {
        Some(oid) if editor.catalog.operator(oid).is_some() => Ok(oid),
        Some(_) => Err(SqlError::new(
            sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop operator {} because it is required by the database system", shown.trim()),
        )),
        None => Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("operator does not exist: {}", shown.trim()))),
    }
}

pub fn find(editor: &Editor<'_>, schema: Option<&str>, symbol: &str, left: Option<Oid>, right: Oid) -> Option<Oid> {
    let mut operators = editor.lookup().definitions().operators(schema, symbol).into_iter();
    operators.find(|operator| (operator.left, operator.right) == (left, right)).map(|operator| operator.oid)
}

pub fn check_free(editor: &Editor<'_>, operator: &OperatorDescriptor) -> SqlResult<()> {
    match find(editor, Some(editor.catalog.schema_name(operator.schema)), &operator.name, operator.left, operator.right)
    {
        Some(_) => {
            Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, format!("operator {} already exists", operator.name)))
        }
        None => Ok(()),
    }
}

pub async fn create(editor: &mut Editor<'_>, name: &ObjectName, definitions: &[ast::Definition]) -> SqlResult<()> {
    const ATTRIBUTES: &[&str] = &[
        "leftarg",
        "rightarg",
        "function",
        "procedure",
        "commutator",
        "negator",
        "restrict",
        "join",
        "hashes",
        "merges",
    ];
    let list = DefinitionList(definitions);
    for name in list.unknown(ATTRIBUTES) {
        editor.notices().warning(sqlstate::SYNTAX_ERROR, format!("operator attribute \"{name}\" not recognized"));
    }
    let Some(function) = list.name("function")?.or(list.name("procedure")?) else {
        return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "operator function must be specified"));
    };
    let left = list.ty(editor, "leftarg")?;
    let Some(right) = list.ty(editor, "rightarg")? else {
        return Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "operator right argument type must be specified",
        ));
    };
    let function = signature::exact(editor, &function, &left.into_iter().chain([right]).collect::<Vec<_>>())?;
    let (schema, oid) = (creation::schema(editor, name).await?, editor.cx.new_oid().await?);
    let estimator = |attribute| -> SqlResult<Option<Oid>> {
        Ok(list
            .text(attribute)?
            .and_then(|name| editor.lookup().definitions().functions(None, &name).first().map(|it| Oid(it.id().0))))
    };
    let is_own_schema =
        |written: &str| schema_of(name) == Some(written) || editor.catalog.schema_name(schema) == written;
    let is_own_name =
        |other: ObjectName| other.name.text == name.name.text && schema_of(&other).is_none_or(is_own_schema);
    let is_own_commutator = left == Some(right) && list.name("commutator")?.is_some_and(is_own_name);
    let mut operator = OperatorDescriptor {
        oid,
        database: editor.database(),
        schema,
        name: name.name.text.clone(),
        owner: editor.cx.user,
        left,
        right,
        result: function.result(),
        function: Oid(function.id().0),
        commutator: is_own_commutator.then_some(oid),
        negator: None,
        restrict: estimator("restrict")?,
        join: estimator("join")?,
        hashes: list.flag("hashes")?,
        merges: list.flag("merges")?,
        shells: Vec::new(),
    };
    if let Some(name) = list.name("commutator")?.filter(|_| !is_own_commutator) {
        operator.commutator = related(editor, &mut operator, &name, Some(right), left.unwrap_or(right)).await?;
    }
    if let Some(name) = list.name("negator")? {
        operator.negator = related(editor, &mut operator, &name, left, right).await?;
    }
    check_free(editor, &operator)?;
    replace_shells(editor, &operator);
    editor.save(operator);
    Ok(())
}

/// The OID of a commutator or negator. If that does not exist, `operator` gets a shell for it.
async fn related(
    editor: &mut Editor<'_>,
    operator: &mut OperatorDescriptor,
    name: &ObjectName,
    left: Option<Oid>,
    right: Oid,
) -> SqlResult<Option<Oid>> {
    let qualifier = editor.lookup().qualifier(name)?;
    if let Some(oid) = find(editor, qualifier, name.name.as_str(), left, right) {
        return Ok(Some(oid));
    }
    let schema =
        qualifier.map_or_else(|| editor.lookup().default_schema(), |schema| editor.lookup().schema_named(schema));
    let Ok(schema) = schema else { return Ok(None) };
    let shell = ShellOperator { oid: editor.cx.new_oid().await?, schema, name: name.name.text.clone(), left, right };
    if shell.stands_for(operator) {
        return Ok(None);
    }
    let oid = shell.oid;
    operator.shells.push(shell);
    Ok(Some(oid))
}

/// Links the operators that have named `created` before it existed.
fn replace_shells(editor: &mut Editor<'_>, created: &OperatorDescriptor) {
    let operators = editor.catalog.operators(editor.database()).into_iter();
    let waiting = operators.filter(|operator| operator.shells.iter().any(|shell| shell.stands_for(created)));
    let waiting: Vec<OperatorDescriptor> = waiting.map(|operator| OperatorDescriptor::clone(operator)).collect();
    for mut operator in waiting {
        for shell in operator.shells.extract_if(.., |shell| shell.stands_for(created)) {
            let links = operator.commutator.iter_mut().chain(&mut operator.negator);
            links.filter(|link| **link == shell.oid).for_each(|link| *link = created.oid);
        }
        editor.save(operator);
    }
}
