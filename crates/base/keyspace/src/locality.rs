//! The localities of nodes, and the placement rules of tables.
//!
//! A locality is a list of tiers, the widest first: `region=eu,zone=a`. A table names tiers that the nodes of its
//! replicas must have (`region=eu`) or must not have (`-zone=b`).

use std::fmt;
use std::str::FromStr;

/// The name of the tier that separates far nodes.
const REGION: &str = "region";

/// The locality of a node. It has no tiers if it is unspecified.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Locality {
    /// Names and values, from the widest to the narrowest.
    pub tiers: Vec<(String, String)>,
}

/// One condition on the locality of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Constraint {
    pub key: String,
    pub value: String,
    /// The node must not have this tier.
    pub prohibited: bool,
}

/// A set of conditions, all of which a node must meet.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Constraints {
    pub all: Vec<Constraint>,
}

/// The placement rules of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlacementRules {
    /// The count of voters, or `None` for the default.
    pub replicas: Option<u32>,
    /// Nodes that may have a replica.
    pub constraints: Constraints,
    /// Nodes that should lead.
    pub leader_preference: Constraints,
    /// Every node that may have a replica has one, voting or not.
    pub is_global: bool,
}

impl Locality {
    /// The most tiers in a locality.
    pub const TIERS_MAX: usize = 8;

    pub fn region(&self) -> Option<&str> {
        self.tiers.iter().find(|(key, _)| key == REGION).map(|(_, value)| &value[..])
    }
}

impl Constraint {
    /// The nodes that have the tier `region=name`.
    pub fn region(name: &str) -> Constraint {
        Constraint { key: REGION.to_owned(), value: name.to_owned(), prohibited: false }
    }

    pub fn is_met(&self, locality: &Locality) -> bool {
        locality.tiers.iter().any(|(key, value)| *key == self.key && *value == self.value) != self.prohibited
    }
}

impl Constraints {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn are_met(&self, locality: &Locality) -> bool {
        self.all.iter().all(|constraint| constraint.is_met(locality))
    }
}

impl FromStr for Locality {
    type Err = String;

    /// Parses `region=eu,zone=a`. The error is a message for the user.
    fn from_str(text: &str) -> Result<Locality, String> {
        let mut tiers: Vec<(String, String)> = Vec::new();
        for part in parts(text) {
            let (key, value) = pair(part)?;
            if tiers.iter().any(|(known, _)| *known == key) {
                return Err(format!("\"{key}\" is given twice"));
            }
            tiers.push((key, value));
        }
        if tiers.len() > Locality::TIERS_MAX {
            return Err(format!("a locality has at most {} tiers", Locality::TIERS_MAX));
        }
        Ok(Locality { tiers })
    }
}

impl FromStr for Constraints {
    type Err = String;

    /// Parses `region=eu,-zone=b`. The error is a message for the user.
    fn from_str(text: &str) -> Result<Constraints, String> {
        let constraint = |part: &str| {
            let (prohibited, tier) = part.strip_prefix('-').map_or((false, part), |tier| (true, tier));
            pair(tier).map(|(key, value)| Constraint { key, value, prohibited })
        };
        Ok(Constraints { all: parts(text).map(constraint).collect::<Result<_, _>>()? })
    }
}

fn parts(text: &str) -> impl Iterator<Item = &str> {
    let text = text.trim();
    text.split(',').map(str::trim).filter(move |_| !text.is_empty())
}

fn pair(text: &str) -> Result<(String, String), String> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    let is_name = |name: &str| !name.is_empty() && !name.starts_with('-') && name.chars().all(is_plain);
    match text.split_once('=') {
        Some((key, value)) if is_name(key) && is_name(value) => Ok((key.to_owned(), value.to_owned())),
        Some((key, _)) if is_name(key) => {
            Err(format!("\"{text}\": a value has letters, digits, \"-\", \"_\" and \".\", as in region=eu-west"))
        }
        _ => Err(format!("\"{text}\" is not KEY=VALUE, as in region=eu")),
    }
}

impl fmt::Display for Locality {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (key, value)) in self.tiers.iter().enumerate() {
            write!(f, "{}{key}={value}", if at == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

impl fmt::Display for Constraints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Constraint { key, value, prohibited }) in self.all.iter().enumerate() {
            let (comma, sign) = (if at == 0 { "" } else { "," }, if *prohibited { "-" } else { "" });
            write!(f, "{comma}{sign}{key}={value}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locality(text: &str) -> Locality {
        text.parse().expect("it is a locality")
    }

    #[test]
    fn localities_are_tiers_in_order() {
        let zone = locality(" region=eu-west, zone=a ");
        assert_eq!(zone.tiers[0], ("region".to_owned(), "eu-west".to_owned()));
        assert_eq!(zone.to_string(), "region=eu-west,zone=a");
        assert_eq!(locality(""), Locality::default());
        let refused = |text: &str| text.parse::<Locality>().unwrap_err();
        assert_eq!(refused("eu"), "\"eu\" is not KEY=VALUE, as in region=eu");
        assert_eq!(refused("region=eu,"), "\"\" is not KEY=VALUE, as in region=eu");
        assert_eq!(refused("-region=eu"), "\"-region=eu\" is not KEY=VALUE, as in region=eu");
        assert!(refused("region=e u").starts_with("\"region=e u\": a value has letters"));
        assert_eq!(refused("zone=a,zone=b"), "\"zone\" is given twice");
        assert_eq!(refused("a=1,b=1,c=1,d=1,e=1,f=1,g=1,h=1,i=1"), "a locality has at most 8 tiers");
    }

    #[test]
    fn constraints_require_or_exclude_tiers() {
        let met = |constraints: &str, at: &str| {
            let constraints: Constraints = constraints.parse().expect("they are constraints");
            constraints.are_met(&locality(at))
        };
        assert!(met("region=eu,-zone=b", "region=eu,zone=a"));
        assert!(!met("region=eu,-zone=b", "region=eu,zone=b"));
        assert!(!met("region=eu", "region=us,zone=eu"));
        assert!(!met("region=eu", ""), "a node that does not say where it is may be anywhere");
        assert!(met("-region=us", "") && met("", "region=us"));
        let constraints: Constraints = "region=eu, -zone=b".parse().expect("they are constraints");
        assert_eq!(constraints.to_string(), "region=eu,-zone=b");
        assert!("eu".parse::<Constraints>().is_err() && "--a=b".parse::<Constraints>().is_err());
    }
}
