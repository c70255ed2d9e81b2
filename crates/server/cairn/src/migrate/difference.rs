//! How an object or a property differs between the two sides.

use std::fmt;

use sha2::{Digest, Sha256};

/// An object that differs. Each side has the lines that the other lacks, or `None` if it lacks the object. The same change
/// on both sides, such as a new column, therefore leaves a difference as it is.
pub struct Difference {
    pub subject: String,
    /// Its text is the same on all servers, so even a difference of a fresh copy is a real one.
    pub is_property: bool,
    source: Option<Vec<String>>,
    target: Option<Vec<String>>,
}

impl Difference {
    pub fn of_property(subject: String, source: Option<String>, target: Option<String>) -> Difference {
        Difference { subject, is_property: true, source: source.map(|it| vec![it]), target: target.map(|it| vec![it]) }
    }

    pub fn between(subject: &str, source: Option<&Vec<String>>, target: Option<&Vec<String>>) -> Option<Difference> {
        if source == target {
            return None;
        }
        let subject = subject.to_owned();
        if let (Some(source), Some(target)) = (source, target) {
            let split = |own: &[String], other: &[String]| -> (Vec<String>, Vec<String>) {
                own.iter().cloned().partition(|line| other.contains(line))
            };
            let ((shared, source), (also_shared, target)) = (split(source, target), split(target, source));
            // Otherwise the order of the shared lines is part of the difference.
            if shared == also_shared {
                return Some(Difference { subject, is_property: false, source: Some(source), target: Some(target) });
            }
        }
        Some(Difference { subject, is_property: false, source: source.cloned(), target: target.cloned() })
    }

    pub fn digest(&self) -> String {
        digest(&serde_json::json!([self.source, self.target]))
    }

    /// True if Cairn lacks the object.
    pub fn is_missing(&self) -> bool {
        self.target.is_none()
    }

    pub fn summary(&self) -> &'static str {
        match (&self.source, &self.target) {
            (_, None) => "only on the source",
            (None, _) => "only in Cairn",
            _ => "the definitions differ",
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject, self.summary())?;
        let (Some(source), Some(target)) = (&self.source, &self.target) else { return Ok(()) };
        source.iter().try_for_each(|line| write!(f, "\n    source: {line}"))?;
        target.iter().try_for_each(|line| write!(f, "\n    Cairn:  {line}"))
    }
}

/// The first 64 bits of the SHA-256 of the value's text.
pub fn digest(value: &serde_json::Value) -> String {
    let hash = Sha256::digest(value.to_string().as_bytes());
    format!("{:016x}", hash.iter().take(8).fold(0_u64, |bits, byte| bits << 8 | u64::from(*byte)))
}
