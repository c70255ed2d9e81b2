//! Tuning constants that a crate declares for itself, and that `cairn start --knob` sets for the whole process.
//!
//! Unlike a field of [`Knobs`](crate::Knobs), a new one rebuilds only the crates above its own. The nodes of a simulation or a
//! test share one process, so they always have the defaults.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Declares knobs as `NAME: type = default, in range;`, and the list `ALL` of them.
#[macro_export]
macro_rules! static_knobs {
    ($($(#[$doc:meta])* $name:ident: $ty:ty = $default:expr, in $range:expr;)+) => {
        $($(#[$doc])* pub static $name: $crate::StaticKnob<$ty> = $crate::StaticKnob::new(stringify!($name), $default, $range);)+

        /// The knobs of this crate.
        pub static ALL: &[&dyn $crate::AnyKnob] = &[$(&$name),+];
    };
}

/// A constant that can be replaced before the node starts. [`static_knobs!`] declares one.
#[derive(Debug)]
pub struct StaticKnob<T> {
    name: &'static str,
    default: T,
    range: RangeInclusive<T>,
    bits: AtomicU64,
}

/// No valid value has these bits.
const UNSET: u64 = u64::MAX;

impl<T: KnobValue> StaticKnob<T> {
    pub const fn new(name: &'static str, default: T, range: RangeInclusive<T>) -> StaticKnob<T> {
        StaticKnob { name, default, range, bits: AtomicU64::new(UNSET) }
    }

    #[inline]
    pub fn get(&self) -> T {
        match self.bits.load(Ordering::Relaxed) {
            UNSET => self.default,
            bits => T::from_bits(bits),
        }
    }
}

/// A [`StaticKnob`] of any type.
pub trait AnyKnob: Debug + Sync {
    /// The name on the command line.
    fn name(&self) -> String;

    /// Checks a value without setting it. The error says which values are valid.
    fn parse(&'static self, text: &str) -> Result<KnobAssignment, String>;
}

impl<T: KnobValue> AnyKnob for StaticKnob<T> {
    fn name(&self) -> String {
        self.name.to_ascii_lowercase()
    }

    fn parse(&'static self, text: &str) -> Result<KnobAssignment, String> {
        T::parse_within(text, &self.range).map(|value| KnobAssignment { target: &self.bits, bits: value.to_bits() })
    }
}

/// A valid value for a knob.
#[derive(Clone, Copy, Debug)]
pub struct KnobAssignment {
    target: &'static AtomicU64,
    bits: u64,
}

impl KnobAssignment {
    pub fn apply(self) {
        self.target.store(self.bits, Ordering::Relaxed);
    }
}

/// A type that a knob can have.
pub trait KnobValue: Copy + Debug + PartialOrd + Sync {
    fn parse(text: &str) -> Option<Self>;
    fn to_bits(self) -> u64;
    fn from_bits(bits: u64) -> Self;

    /// The error says which values are valid.
    fn parse_within(text: &str, range: &RangeInclusive<Self>) -> Result<Self, String> {
        let value = Self::parse(text).filter(|value| range.contains(value));
        value.ok_or_else(|| format!("the value must be from {:?} to {:?}", range.start(), range.end()))
    }
}

macro_rules! integer_values {
    ($($ty:ty),+) => {$(
        impl KnobValue for $ty {
            fn parse(text: &str) -> Option<$ty> {
                text.parse().ok()
            }

            fn to_bits(self) -> u64 {
                self as u64
            }

            #[inline]
            fn from_bits(bits: u64) -> $ty {
                bits as $ty
            }
        }
    )+};
}

integer_values!(u32, u64, usize);

impl KnobValue for f64 {
    fn parse(text: &str) -> Option<f64> {
        text.parse().ok()
    }

    fn to_bits(self) -> u64 {
        f64::to_bits(self)
    }

    #[inline]
    fn from_bits(bits: u64) -> f64 {
        f64::from_bits(bits)
    }
}

impl KnobValue for Duration {
    /// A whole number and one of the units `us`, `ms` and `s`.
    fn parse(text: &str) -> Option<Duration> {
        let (count, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
        let count = count.parse().ok()?;
        match unit {
            "us" | "µs" => Some(Duration::from_micros(count)),
            "ms" => Some(Duration::from_millis(count)),
            "s" => Some(Duration::from_secs(count)),
            _ => None,
        }
    }

    fn to_bits(self) -> u64 {
        u64::try_from(self.as_nanos()).expect("the range of a knob ends below 500 years")
    }

    #[inline]
    fn from_bits(bits: u64) -> Duration {
        Duration::from_nanos(bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static_knobs! {
        BATCH: usize = 8, in 1..=64;
        SHARE: f64 = 0.5, in 0.0..=1.0;
        PAUSE: Duration = Duration::from_millis(2), in Duration::ZERO..=Duration::from_secs(1);
    }

    #[test]
    fn a_knob_has_its_default_until_a_valid_value_is_applied() {
        assert_eq!(Vec::from_iter(ALL.iter().map(|knob| knob.name())), ["batch", "share", "pause"]);
        assert_eq!(BATCH.parse("0").unwrap_err(), "the value must be from 1 to 64");
        assert!(SHARE.parse("NaN").is_err() && PAUSE.parse("5").is_err() && PAUSE.parse("2s").is_err());
        let assignments = [BATCH.parse("64"), SHARE.parse("0"), PAUSE.parse("250us")].map(Result::unwrap);
        assert_eq!((BATCH.get(), SHARE.get(), PAUSE.get()), (8, 0.5, Duration::from_millis(2)));
        assignments.into_iter().for_each(KnobAssignment::apply);
        assert_eq!((BATCH.get(), SHARE.get(), PAUSE.get()), (64, 0.0, Duration::from_micros(250)));
    }
}
