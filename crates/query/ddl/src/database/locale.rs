//! The options of CREATE DATABASE that choose a locale.
//!
//! Earlier releases accepted every locale with a warning. Where the database cannot have the locale, that warning remains,
//! because the installation scripts of many applications name one.

use catalog::DatabaseDescriptor;
use catalog::locale::{Locale, newest_order_version};
use sqlstate::{SqlError, SqlResult};
use types::{Collation, CollationRules, OrderVersion};

use crate::Editor;

#[derive(Default)]
pub(super) struct LocaleOptions {
    provider: Option<String>,
    locale: Option<String>,
    collate: Option<String>,
    ctype: Option<String>,
    icu_locale: Option<String>,
    icu_rules: Option<String>,
    builtin_locale: Option<String>,
    version: Option<String>,
}

impl LocaleOptions {
    /// `None` if the option is not one of these.
    pub fn value_of(&mut self, option: &str) -> Option<&mut Option<String>> {
        Some(match option {
            "locale_provider" => &mut self.provider,
            "locale" => &mut self.locale,
            "lc_collate" => &mut self.collate,
            "lc_ctype" => &mut self.ctype,
            "icu_locale" => &mut self.icu_locale,
            "icu_rules" => &mut self.icu_rules,
            "builtin_locale" => &mut self.builtin_locale,
            "collation_version" => &mut self.version,
            _ => return None,
        })
    }

    /// Gives `database` the locale of the options, and otherwise that of its template. Only the copy of a blank template can
    /// have another order, because stored keys and expressions have the order of their database.
    pub fn apply(
        &self,
        editor: &Editor<'_>,
        database: &mut DatabaseDescriptor,
        template: Option<&DatabaseDescriptor>,
        is_blank: bool,
    ) -> SqlResult<()> {
        database.order_version = match template {
            // A branch can be reset to a later state of its parent.
            Some(template) if !is_blank || !super::is_standard(&template.name) => template.order_version,
            _ if self.version.as_deref() == Some(Collation::VERSION) => OrderVersion::V1,
            _ => newest_order_version(editor.cx.txn.cluster_version()),
        };
        self.set_names(editor, database, template)?;
        self.set_provider(editor, database, template)?;
        if self.icu_rules.as_deref().is_some_and(|rules| !rules.is_empty()) {
            return Err(SqlError::not_supported("ICU_RULES"));
        }
        if let Some(locale) = &database.icu_locale {
            CollationRules::icu(locale, true)?;
        }
        match template.filter(|template| !is_blank && template.collation() != database.collation()) {
            Some(template) if template.collation().is_linguistic() => return Err(incompatible(database, template)),
            Some(template) => use_code_points(editor, database, &format!(" with template \"{}\"", template.name)),
            None => {}
        }
        let letters = |it: &DatabaseDescriptor| (it.has_ascii_ctype(), it.text_search_rules());
        if let Some(template) = template.filter(|template| !is_blank && letters(template) != letters(database)) {
            let [new, old] = [&*database, template].map(DatabaseDescriptor::ctype);
            let message =
                format!("new LC_CTYPE ({new}) is incompatible with the LC_CTYPE of the template database ({old})");
            return Err(SqlError::invalid_parameter(message)
                .with_hint("Use the same LC_CTYPE as in the template database, or use template0 as template."));
        }
        check_case_mapping(editor, database);
        Ok(())
    }

    fn set_names(
        &self,
        editor: &Editor<'_>,
        database: &mut DatabaseDescriptor,
        template: Option<&DatabaseDescriptor>,
    ) -> SqlResult<()> {
        let [collate, ctype] = [&self.collate, &self.ctype].map(|name| name.as_deref().or(self.locale.as_deref()));
        database.collate = match collate {
            Some(name) => stored_name(editor, name)?,
            None => template.and_then(|template| template.collate.clone()),
        };
        database.ctype = match ctype {
            Some(_) if ctype == collate => database.collate.clone(),
            Some(name) => stored_name(editor, name)?,
            None => template.and_then(|template| template.ctype.clone()),
        };
        Ok(())
    }

    /// Unlike in PostgreSQL, ICU_LOCALE or BUILTIN_LOCALE alone chooses its provider.
    fn set_provider(
        &self,
        editor: &Editor<'_>,
        database: &mut DatabaseDescriptor,
        template: Option<&DatabaseDescriptor>,
    ) -> SqlResult<()> {
        let own = [&self.icu_locale, &self.builtin_locale].map(Option::as_deref);
        let inherited = template.map_or([None; 2], |it| [&it.icu_locale, &it.builtin_locale].map(Option::as_deref));
        let implied = |[icu, builtin]: [Option<&str>; 2]| icu.map(|_| "icu").or(builtin.map(|_| "builtin"));
        let provider = self.provider.as_deref().or(implied(own)).or(implied(inherited)).unwrap_or("libc");
        let [icu, builtin] = [0, 1].map(|at| own[at].or(self.locale.as_deref()).or(inherited[at]));
        let is_bytewise = |name: &&str| matches!(Locale::parse(name), Some(Locale::C | Locale::CUtf8));
        let unused = match provider.to_ascii_lowercase().as_str() {
            "libc" => own,
            "icu" => {
                let name = icu.unwrap_or(database.collate());
                database.icu_locale = Some(name).filter(|name| !is_bytewise(name)).map(str::to_owned);
                [None, own[1]]
            }
            "builtin" => {
                let known = builtin.filter(|name| matches!(*name, "C" | "C.UTF-8" | "C.UTF8"));
                database.builtin_locale = Some(known.unwrap_or("C.UTF-8").to_owned());
                [own[0], builtin.filter(|_| known.is_none())]
            }
            _ => {
                let message = format!("unrecognized locale provider: {provider}");
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
        };
        for name in unused.into_iter().flatten() {
            let message =
                format!("locale \"{name}\" is not supported by locale provider {provider}, and has no effect");
            editor.notices().warning(sqlstate::WARNING, message);
        }
        Ok(())
    }
}

/// `None` for the default locale.
fn stored_name(editor: &Editor<'_>, name: &str) -> SqlResult<Option<String>> {
    match Locale::parse(name) {
        _ if name.is_empty() => Ok(None),
        Some(Locale::C) => Ok(Some("C".to_owned())),
        Some(Locale::Regional) if CollationRules::libc(name, OrderVersion::V2).is_err() => {
            warn(editor, name, "");
            Ok(None)
        }
        Some(Locale::CUtf8 | Locale::Regional) => Ok(Some(name.to_owned())),
        None => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("invalid locale name: \"{name}\""))),
    }
}

/// Replaces the regional locales by the default one, with a warning for each.
fn use_code_points(editor: &Editor<'_>, database: &mut DatabaseDescriptor, circumstance: &str) {
    let is_regional = |name: &mut String| Locale::parse(name) == Some(Locale::Regional);
    let removed =
        [database.collate.take_if(is_regional), database.ctype.take_if(is_regional), database.icu_locale.take()];
    let mut names: Vec<String> = removed.into_iter().flatten().collect();
    names.dedup();
    names.iter().for_each(|name| warn(editor, name, circumstance));
}

/// Upper and lower case follow the collation. That matters where LC_CTYPE has other rules for the letter i.
fn check_case_mapping(editor: &Editor<'_>, database: &DatabaseDescriptor) {
    let version = database.order_version;
    let of_ctype = CollationRules::libc(database.ctype(), version)
        .ok()
        .flatten()
        .map(|rules| Collation::of_database(rules, version));
    if of_ctype.is_some_and(Collation::is_turkic) && !database.collation().is_turkic() {
        let message = format!("LC_CTYPE \"{}\" has no effect, because case follows the collation", database.ctype());
        editor.notices().warning(sqlstate::WARNING, message);
    }
}

fn warn(editor: &Editor<'_>, name: &str, circumstance: &str) {
    let message = format!("locale \"{name}\" is not supported{circumstance}; the database sorts text by code point");
    editor.notices().warning(sqlstate::WARNING, message);
}

fn incompatible(database: &DatabaseDescriptor, template: &DatabaseDescriptor) -> SqlError {
    let [new, old] = [database, template]
        .map(|it| it.icu_locale.as_deref().or(it.builtin_locale.as_deref()).unwrap_or(it.collate()));
    let message = format!("new collation ({new}) is incompatible with the collation of the template database ({old})");
    SqlError::invalid_parameter(message)
        .with_hint("Use the same collation as in the template database, or use template0 as template.")
}
