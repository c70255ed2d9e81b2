//! SET, RESET and SHOW.

use std::sync::Arc;

use super::{send_texts, text_field};
use crate::session::Session;
use crate::session::answer::Answer;
use crate::session::block::warning;
use crate::session::run::{Limit, Outcome, Place};
use crate::session::settings;
use catalog::Catalog;
use catalog::SqlError;
use catalog::SqlResult;
use planner::plan::Field;
use syntax::ast::SetVariable;

impl Session {
    pub(crate) async fn set_variable(&mut self, variable: &SetVariable, place: Place, limit: &Limit) -> SqlResult<()> {
        let SetVariable { local, name, value } = variable;
        if *local && !self.is_in_block(place) {
            self.state.notice(warning(
                sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                "SET LOCAL can only be used in transaction blocks",
            ));
        }
        let Some(values) = value else { return self.reset_one(name, *local) };
        let text = settings::set_text(name, values)?;
        match Session::as_transaction_mode(name, &text)? {
            Some(mode) => self.set_transaction(&[mode], place),
            None => self.set_text(name, &text, *local, limit).await,
        }
    }

    async fn set_text(&mut self, name: &str, text: &str, local: bool, limit: &Limit) -> SqlResult<()> {
        // Only a role's name needs the catalog. Other settings must not make the transaction take its snapshot.
        let names_role = name == "session_authorization" || name == "role" && text != "none";
        let catalog = if names_role { self.start_statement(limit).await?.1 } else { Arc::new(Catalog::default()) };
        self.state.settings(|settings| settings.set(&catalog, name, text, local))
    }

    fn reset_one(&mut self, name: &str, local: bool) -> SqlResult<()> {
        if matches!(name, "transaction_isolation" | "transaction_read_only" | "transaction_deferrable") {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("parameter \"{name}\" cannot be reset")));
        }
        self.state.settings(|settings| settings.reset(name, local))
    }

    pub(crate) fn reset_variable(&mut self, name: Option<&str>) -> SqlResult<()> {
        match name {
            Some(name) => self.reset_one(name, false),
            None => {
                self.state.settings(|settings| settings.reset_all());
                Ok(())
            }
        }
    }

    pub(crate) async fn show_variable(&mut self, name: Option<&str>, answer: &mut Answer<'_>) -> SqlResult<Outcome> {
        let fields = self.fields_of_show(name)?;
        let rows = match name {
            Some(name) => vec![vec![self.setting(name)?]],
            None => self.all_settings(),
        };
        send_texts(answer, fields, rows, "SHOW").await
    }

    /// The value of a setting as SHOW has it.
    pub(crate) fn setting(&self, name: &str) -> SqlResult<String> {
        match self.transaction_setting(name) {
            Some(value) => Ok(value),
            None => self.state.settings(|settings| settings.show(name)),
        }
    }

    pub(crate) fn fields_of_show(&self, name: Option<&str>) -> SqlResult<Vec<Field>> {
        let Some(name) = name else {
            return Ok(["name", "setting", "description"].map(text_field).to_vec());
        };
        let known = settings::find(name).map(|id| id.definition().name);
        match known {
            Some(known) => Ok(vec![text_field(known)]),
            None => {
                self.setting(name)?;
                Ok(vec![text_field(name)])
            }
        }
    }

    fn all_settings(&self) -> Vec<Vec<String>> {
        let shown = settings::definitions().iter().filter(|definition| !definition.hidden);
        let value = |name: &str| self.setting(name).unwrap_or_default();
        shown.map(|definition| vec![definition.name.to_owned(), value(definition.name), String::new()]).collect()
    }
}
