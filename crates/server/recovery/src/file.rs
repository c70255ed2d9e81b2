//! The files that the steps of a recovery exchange. They are JSON, so that operators can read them.

use keyspace::{Key, Span, SpanSet};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The report of one stopped node: `cairn recover look`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub cluster: Hex<u64>,
    pub node: u64,
    /// The random token with which it joined.
    pub token: Hex<u64>,
    /// The last cluster version that it knew.
    pub version: u32,
    /// The highest timestamp in its data, or known to have been issued.
    pub highest_timestamp: u64,
    pub highest_table: u64,
    /// All nodes that it knows, itself included.
    pub nodes: Vec<Place>,
    pub replicas: Vec<Replica>,
    /// The range directory, if it has a replica of the system range.
    pub directory: Vec<Known>,
    /// The storage id and the name of each table, if it has a replica of the system range.
    #[serde(default)]
    pub tables: Vec<(u64, String)>,
    /// The storage ids of the sequences, if it has a replica of the system range.
    #[serde(default)]
    pub sequences: Vec<u64>,
    /// Its recovery point, if it was outside the primary region.
    #[serde(default)]
    pub point: Option<Point>,
    /// The highest GC threshold of its replicas.
    #[serde(default)]
    pub gc_threshold: u64,
}

/// A timestamp up to which a node has every commit, in all keys but `without`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub at: u64,
    pub without: Spans,
}

/// The commits above `at` are undone in all ranges, except in these sequences.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    pub at: u64,
    pub sequences: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub node: u64,
    pub rpc_address: String,
    pub sql_address: String,
    pub http_address: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub range: u64,
    pub replica: u64,
    /// The spans in readable form. Only `start`, `end` and `gaps` are used.
    pub keys: String,
    pub start: Hex<Key>,
    pub end: Hex<Key>,
    /// The keys between `start` and `end` that belong to other ranges.
    #[serde(default, skip_serializing_if = "Spans::is_empty")]
    pub gaps: Spans,
    /// The epoch.
    pub config: u64,
    pub span: u64,
    /// Node and replica of each member.
    pub members: Vec<(u64, u64)>,
    /// The replica ids of the voters. Empty if this replica still waits for its first snapshot.
    pub voters: Vec<u64>,
    /// The outgoing voters of a joint configuration.
    pub outgoing: Vec<u64>,
    pub applied: u64,
    /// The commit time of its newest row version since the Unix epoch; 0 if it has none.
    #[serde(default)]
    pub last_write_ms: u64,
    /// The term of the last entry of its log.
    pub last_term: u64,
    pub last_index: u64,
    /// The range that is about to subsume this frozen one.
    pub frozen_for: Option<u64>,
    /// True if it may still subsume another range.
    pub may_take_in: bool,
    /// Why it was quarantined.
    pub defect: Option<String>,
}

/// A range as the system range knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    pub range: u64,
    pub start: Hex<Key>,
    pub end: Hex<Key>,
    #[serde(default, skip_serializing_if = "Spans::is_empty")]
    pub gaps: Spans,
    pub config: u64,
    pub span: u64,
    pub members: Vec<(u64, u64)>,
}

impl Replica {
    /// False while it waits for its first snapshot.
    pub fn has_state(&self) -> bool {
        !self.voters.is_empty()
    }

    pub fn is_sound(&self) -> bool {
        self.has_state() && self.defect.is_none()
    }

    pub fn spans(&self) -> SpanSet {
        self.gaps.removed_from(Span::new(self.start.0.clone(), self.end.0.clone()))
    }
}

impl Known {
    pub fn spans(&self) -> SpanSet {
        self.gaps.removed_from(Span::new(self.start.0.clone(), self.end.0.clone()))
    }
}

/// The start and the end of each span of a set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spans(Vec<(Hex<Key>, Hex<Key>)>);

impl Spans {
    pub fn of(spans: &SpanSet) -> Spans {
        Spans(spans.iter().map(|span| (Hex(span.start.clone()), Hex(span.end.clone()))).collect())
    }

    /// The gaps between the spans of a set.
    pub fn between(spans: &SpanSet) -> Spans {
        Spans::of(&SpanSet::from(spans.hull()).difference(spans))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn to_set(&self) -> SpanSet {
        self.0.iter().map(|(start, end)| Span::new(start.0.clone(), end.0.clone())).collect()
    }

    /// The keys of `span` that are in none of these spans.
    pub fn removed_from(&self, span: Span) -> SpanSet {
        SpanSet::from(span).difference(&self.to_set())
    }
}

/// The steps for all surviving nodes: `cairn recover plan`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub cluster: Hex<u64>,
    /// An explanation of the plan and its losses for the operator.
    pub notes: Vec<String>,
    /// The surviving nodes.
    pub nodes: Vec<u64>,
    #[serde(rename = "given_up")]
    pub lost_nodes: Vec<u64>,
    pub steps: Vec<Step>,
    /// For the node that has the system range, if that has lost its quorum.
    pub system: Option<Bounds>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Rollback>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub node: u64,
    pub range: u64,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// The replica becomes the range's only one.
    Alone {
        last_term: u64,
        last_index: u64,
        config: u64,
        span: u64,
        /// Its keys in the report. The rest of its log may still split or merge it.
        keys: Spans,
        /// The keys that belong to later ranges.
        #[serde(default, skip_serializing_if = "Spans::is_empty")]
        without: Spans,
    },
    Remove {
        last_term: u64,
        last_index: u64,
    },
    /// A new, empty range.
    Empty {
        start: Hex<Key>,
        end: Hex<Key>,
        span: u64,
    },
}

/// The highest values in use, so that none is issued twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    pub numbers: u64,
    pub version: u32,
    pub range: u64,
    pub replica: u64,
    pub node: u64,
    pub table: u64,
    pub members: Vec<(Hex<u64>, Place)>,
}

/// Hexadecimal digits: keys are bytes, and many tools round the large numbers of a JSON file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hex<T>(pub T);

impl Serialize for Hex<u64> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{:x}", self.0))
    }
}

impl<'de> Deserialize<'de> for Hex<u64> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Hex<u64>, D::Error> {
        let text = String::deserialize(deserializer)?;
        u64::from_str_radix(&text, 16).map(Hex).map_err(de::Error::custom)
    }
}

impl Serialize for Hex<Key> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(&self.0[..]))
    }
}

impl<'de> Deserialize<'de> for Hex<Key> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Hex<Key>, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = hex::decode(text).map_err(|_| de::Error::custom("a key is not written in hexadecimal digits"))?;
        Ok(Hex(Key::from(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_large_numbers_round_trip() {
        let known =
            Known { range: 7, start: Hex(Key::MIN), end: Hex(Key::from(vec![0, 0xff, 0x10])), ..Known::default() };
        let plan = Plan { cluster: Hex(u64::MAX), lost_nodes: vec![3], ..Plan::default() };
        let text = serde_json::to_string(&(&known, &plan)).unwrap();
        assert!(text.contains("\"00ff10\"") && text.contains("\"ffffffffffffffff\""), "{text}");
        assert_eq!(serde_json::from_str::<(Known, Plan)>(&text).unwrap(), (known, plan));
        for bad in ["\"0\"", "\"zz\"", "7"] {
            assert!(serde_json::from_str::<Hex<Key>>(bad).is_err(), "{bad}");
        }
    }
}
