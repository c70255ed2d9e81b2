//! Options and configuration parameters, with their values.

use super::Name;

/// `name [= value]` in `WITH (…)` and in option lists.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    pub namespace: Option<Name>,
    pub name: Name,
    pub value: Option<SettingValue>,
}

impl Setting {
    /// The value of a Boolean option. An option without a value is on.
    pub fn is_on(&self) -> bool {
        match &self.value {
            None => true,
            Some(value) => !matches!(value.to_text().to_ascii_lowercase().as_str(), "false" | "off" | "0" | "no"),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum SettingValue {
    /// A word: `true`, `on`, `off`, a name.
    Word(String),
    Text(String),
    /// As written, sign included.
    Number(String),
    List(Vec<SettingValue>),
}

impl SettingValue {
    pub fn to_text(&self) -> String {
        match self {
            SettingValue::Word(text) | SettingValue::Text(text) | SettingValue::Number(text) => text.clone(),
            SettingValue::List(list) => list.iter().map(SettingValue::to_text).collect::<Vec<_>>().join(", "),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct SetVariable {
    pub local: bool,
    /// Lower case, dots included; `SET TIME ZONE`, `SET NAMES`, … already have their variable's name.
    /// Of RESET: `None` in `value`; RESET ALL has the name `all`.
    pub name: String,
    /// `None`: DEFAULT, or FROM CURRENT.
    pub value: Option<Vec<SettingValue>>,
    pub is_from_current: bool,
}
