//! Options and configuration parameters, with their values.

use super::Name;
use crate::{SyntaxError, SyntaxResult};

/// `name [= value]` in `WITH (…)` and in option lists.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    pub namespace: Option<Name>,
    pub name: Name,
    pub value: Option<SettingValue>,
}

impl Setting {
    /// The value of a Boolean option. An option without a value is on.
    pub(crate) fn is_on(&self) -> SyntaxResult<bool> {
        match self.value.as_ref().map(|value| value.to_text().to_ascii_lowercase()).as_deref() {
            None | Some("true" | "on" | "1" | "yes") => Ok(true),
            Some("false" | "off" | "0" | "no") => Ok(false),
            Some(_) => Err(SyntaxError::new(sqlstate::SYNTAX_ERROR, format!("{} requires a Boolean value", self.name))),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum SettingValue {
    /// A word: `true`, `on`, `off`, a name.
    Word(String),
    Text(String),
    /// With its sign. A 32-bit integer is in canonical form, and any other number is as written.
    Number(String),
}

impl SettingValue {
    pub fn to_text(&self) -> String {
        match self {
            SettingValue::Word(text) | SettingValue::Text(text) | SettingValue::Number(text) => text.clone(),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct SetVariable {
    pub local: bool,
    /// The name in lower case, including dots. `SET TIME ZONE`, `SET NAMES` and the like have their variable's name.
    /// RESET has `None` in `value`, and RESET ALL has the name `all`.
    pub name: String,
    /// `None`: DEFAULT, or FROM CURRENT.
    pub value: Option<Vec<SettingValue>>,
    pub is_from_current: bool,
}
