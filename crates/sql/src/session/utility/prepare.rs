//! PREPARE, EXECUTE and DEALLOCATE: the statements of the extended protocol, by SQL.

use std::sync::Arc;

use expr::{Oid, Row};

use super::no_such_statement;
use crate::session::Session;
use crate::session::answer::Answer;
use crate::session::extended::NamedStatement;
use crate::session::prepared::Prepared;
use crate::session::run::{Columns, Limit, Outcome, Started, tag};
use catalog::SqlError;
use catalog::SqlResult;
use syntax::ast::{Expr, ExprKind, Name, Query, QueryBody, Statement, TypeName};

impl Session {
    pub(crate) async fn prepare(
        &mut self,
        name: &str,
        types: &[TypeName],
        statement: &Statement,
        within: &Prepared,
    ) -> SqlResult<()> {
        if self.statements.contains_key(name) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        let mut declared = Vec::with_capacity(types.len());
        for ty in types {
            declared.push(self.bind_type(ty, &within.source)?.oid);
        }
        let now = self.server.now_micros();
        let mut prepared = Prepared::new(within.source.clone(), Some(statement.clone()), declared, now);
        prepared.from_sql = true;
        let prepared = Arc::new(prepared);
        let promised = self.promise(&prepared).await?;
        self.statements.insert(name.to_owned(), NamedStatement { prepared, promised, inner: None });
        Ok(())
    }

    pub(crate) async fn execute_prepared(
        &mut self,
        name: &str,
        args: &[Expr],
        within: &Prepared,
        answer: &mut Answer<'_>,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        let NamedStatement { prepared, promised, .. } = self.named(name, args)?;
        let mut started = self.start_planned(&prepared, promised.as_deref(), limit).await?;
        let params = self.arguments(args, within, &started, limit).await?;
        let rows = self.run_plan(&mut started, &params, answer, None, limit).await?;
        Ok(Outcome { tag: tag(&prepared, rows), columns: Columns::Planned(started.planned) })
    }

    /// What EXECUTE names. 26000 if there is none, 42601 if it has another number of parameters.
    pub(crate) fn named(&self, name: &str, args: &[Expr]) -> SqlResult<NamedStatement> {
        let statement = self.statements.get(name).ok_or_else(|| no_such_statement(name))?;
        let expected = statement.param_types().len();
        if args.len() != expected {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            let detail = format!("Expected {expected} parameters but got {}.", args.len());
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message).with_detail(detail));
        }
        Ok(statement.clone())
    }

    /// The values of EXECUTE's arguments, as the types of the statement's parameters.
    pub(crate) async fn arguments(
        &mut self,
        args: &[Expr],
        within: &Prepared,
        started: &Started<'_>,
        limit: &Limit,
    ) -> SqlResult<Row> {
        if args.is_empty() {
            return Ok(Row::new());
        }
        let types: Vec<Oid> = started.promised.iter().flat_map(|planned| &planned.params).map(|ty| ty.oid).collect();
        let list = Statement::Query(Box::new(values_query(args, &types)));
        let list = Prepared::new(within.source.clone(), Some(list), Vec::new(), 0);
        let values = self.plan(&list, &started.catalog)?;
        self.compute_row(&values, &started.open, &started.catalog, limit).await
    }

    pub(crate) fn deallocate(&mut self, name: Option<&Name>) -> SqlResult<Outcome> {
        match name {
            None => {
                self.statements.clear();
                Ok(Outcome::done("DEALLOCATE ALL"))
            }
            Some(name) => match self.statements.remove(name.as_str()) {
                Some(_) => Ok(Outcome::done("DEALLOCATE")),
                None => Err(no_such_statement(name.as_str())),
            },
        }
    }
}

/// `VALUES (CAST(arg AS type), …)`.
pub(crate) fn values_query(args: &[Expr], types: &[Oid]) -> Query {
    let cast = |(arg, ty): (&Expr, &Oid)| {
        let name = expr::types::by_oid(*ty).map_or("unknown", |entry| entry.name);
        let ty = TypeName {
            names: vec![Name::new("pg_catalog", arg.at), Name::new(name, arg.at)],
            modifiers: Vec::new(),
            dimensions: 0,
            setof: false,
            of_column: false,
            at: arg.at,
        };
        Expr::new(ExprKind::Cast(Box::new(arg.clone()), Box::new(ty)), arg.at)
    };
    let row = args.iter().zip(types).map(cast).collect();
    Query {
        with: None,
        body: QueryBody::Values(vec![row]),
        order_by: Vec::new(),
        limit: None,
        offset: None,
        with_ties: false,
        locking: Vec::new(),
        at: 0,
    }
}
