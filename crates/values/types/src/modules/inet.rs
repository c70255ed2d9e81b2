//! inet and cidr.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::CustomType;
use crate::binary::{Input, invalid};
use crate::error::invalid_syntax;
use crate::{CustomValue, Datum, EvalContext, SqlType, lookup3};
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| matches!(ty, SqlType::INET | SqlType::CIDR),
    parse: |text, ty, _| parse(text, ty == SqlType::CIDR).map(Datum::custom),
    receive: |input, ty, _| receive(input, ty == SqlType::CIDR).map(Datum::custom),
    load: None,
    ordered: true,
};

/// The address families of the binary form.
const FAMILY_V4: u8 = 2;
const FAMILY_V6: u8 = 3;

#[derive(Clone, Copy, Debug)]
pub struct Inet {
    /// In the low `width` bits.
    pub address: u128,
    /// 32 or 128.
    pub width: u8,
    pub prefix: u8,
    pub is_cidr: bool,
}

fn low_bits(count: u8) -> u128 {
    u128::MAX.checked_shr(128 - u32::from(count)).unwrap_or(0)
}

pub fn out_of_range() -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

impl Inet {
    fn family(&self) -> u8 {
        if self.width == 32 { FAMILY_V4 } else { FAMILY_V6 }
    }

    fn octets(&self) -> Vec<u8> {
        self.address.to_be_bytes()[usize::from(16 - self.width / 8)..].to_vec()
    }

    pub fn host_mask(&self) -> u128 {
        low_bits(self.width - self.prefix)
    }

    pub fn with_address(&self, address: u128) -> Inet {
        Inet { address: address & low_bits(self.width), is_cidr: false, ..*self }
    }

    pub fn with_prefix(&self, length: i32) -> SqlResult<Inet> {
        match u8::try_from(length) {
            Ok(prefix) if prefix <= self.width => Ok(Inet { prefix, ..*self }),
            _ if length == -1 => Ok(Inet { prefix: self.width, ..*self }),
            _ => Err(SqlError::invalid_parameter(format!("invalid mask length: {length}"))),
        }
    }

    pub fn network(&self) -> Inet {
        Inet { address: self.address & !self.host_mask(), is_cidr: true, ..*self }
    }

    pub fn overlaps(&self, other: &Inet) -> bool {
        self.width == other.width && (self.address ^ other.address) & !(self.host_mask() | other.host_mask()) == 0
    }

    pub fn plus(&self, offset: i128) -> SqlResult<Inet> {
        let sum = self.address.checked_add_signed(offset).filter(|sum| *sum <= low_bits(self.width));
        sum.map(|sum| self.with_address(sum)).ok_or_else(out_of_range)
    }

    pub fn host(&self) -> String {
        let v4 = Ipv4Addr::from_bits(self.address as u32);
        match self.address {
            _ if self.width == 32 => v4.to_string(),
            0x1_0000..=0xffff_ffff => format!("::{v4}"),
            address => Ipv6Addr::from_bits(address).to_string(),
        }
    }

    pub fn text(&self) -> String {
        if self.is_cidr || self.prefix < self.width { format!("{}/{}", self.host(), self.prefix) } else { self.host() }
    }

    /// Omits the octets or words that the prefix does not reach.
    pub fn abbreviated(&self) -> String {
        let (octets, reached) = (self.octets(), usize::from(self.prefix.div_ceil(8)));
        let dotted = |octets: &[u8]| octets.iter().map(u8::to_string).collect::<Vec<_>>().join(".");
        let words = Ipv6Addr::from_bits(self.address).segments();
        let words = &words[..reached.div_ceil(2).max(2)];
        let address = match words {
            _ if self.width == 32 => dotted(&octets[..reached.max(1)]),
            [0, 0, 0, 0, 0, 0, 1..=u16::MAX, ..] => format!("::{}", dotted(&octets[12..reached.max(14)])),
            [0, 0, 0, 0, 0, 0xffff, _, ..] => format!("::ffff:{}", dotted(&octets[12..reached.max(14)])),
            _ => without_longest_zeros(words),
        };
        format!("{address}/{}", self.prefix)
    }
}

/// Writes `::` for the first of the longest runs of zeros, even if that is one word.
fn without_longest_zeros(words: &[u16]) -> String {
    let joined = |words: &[u16]| words.iter().map(|word| format!("{word:x}")).collect::<Vec<_>>().join(":");
    let run = |start: usize| (start, words[start..].iter().take_while(|word| **word == 0).count());
    match (0..words.len()).rev().map(run).max_by_key(|(_, length)| *length) {
        Some((start, length @ 1..)) => format!("{}::{}", joined(&words[..start]), joined(&words[start + length..])),
        _ => joined(words),
    }
}

fn parse(text: &str, is_cidr: bool) -> SqlResult<Inet> {
    let value =
        parse_address(text, is_cidr).ok_or_else(|| invalid_syntax(if is_cidr { "cidr" } else { "inet" }, text))?;
    if is_cidr && value.address & value.host_mask() != 0 {
        return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid cidr value: \"{text}\""))
            .with_detail("Value has bits set to right of mask."));
    }
    Ok(value)
}

fn parse_address(text: &str, is_cidr: bool) -> Option<Inet> {
    let number = |digits: &str| digits.parse::<u8>().ok().filter(|_| !digits.starts_with('+'));
    let (address, prefix) = match text.split_once('/') {
        Some((address, prefix)) => (address, Some(number(prefix)?)),
        None => (text, None),
    };
    let value = if address.contains(':') {
        Inet {
            address: address.parse::<Ipv6Addr>().ok()?.to_bits(),
            width: 128,
            prefix: prefix.unwrap_or(128),
            is_cidr,
        }
    } else {
        let given: Vec<u8> = address.split('.').map(number).collect::<Option<_>>()?;
        let mut octets = [0; 4];
        octets.get_mut(..given.len())?.copy_from_slice(&given);
        let given_bits = 8 * given.len() as u8;
        let prefix = match prefix {
            None if is_cidr => classful_prefix(octets[0], given_bits),
            Some(prefix) if is_cidr => prefix,
            // An inet may omit only octets that the prefix does not reach.
            _ => Some(prefix.unwrap_or(32)).filter(|prefix| prefix / 8 <= given_bits / 8)?,
        };
        Inet { address: u128::from(u32::from_be_bytes(octets)), width: 32, prefix, is_cidr }
    };
    (value.prefix <= value.width).then_some(value)
}

/// The prefix of a cidr that is written without one: that of its address class, but at least the octets given.
fn classful_prefix(first_octet: u8, given_bits: u8) -> u8 {
    match first_octet {
        224..240 if given_bits == 8 => 4,
        ..128 | 224..240 => given_bits,
        128..192 => given_bits.max(16),
        192..224 => given_bits.max(24),
        240.. => 32,
    }
}

fn receive(input: &mut Input<'_>, is_cidr: bool) -> SqlResult<Inet> {
    let [family, prefix, _, length] = input.take()?;
    let problem = |what: &str| {
        invalid(&format!("invalid {what} in external \"{}\" value", if is_cidr { "cidr" } else { "inet" }))
    };
    let width = match family {
        FAMILY_V4 => 32,
        FAMILY_V6 => 128,
        _ => return Err(problem("address family")),
    };
    if prefix > width || length != width / 8 {
        return Err(problem(if prefix > width { "bits" } else { "length" }));
    }
    let address = input.bytes(usize::from(length))?.iter().fold(0, |address, byte| address << 8 | u128::from(*byte));
    let value = Inet { address, width, prefix, is_cidr };
    if is_cidr && address & value.host_mask() != 0 {
        return Err(invalid("invalid external \"cidr\" value").with_detail("Value has bits set to right of mask."));
    }
    Ok(value)
}

impl CustomValue for Inet {
    fn ty(&self) -> SqlType {
        if self.is_cidr { SqlType::CIDR } else { SqlType::INET }
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        out.push_str(&self.text());
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend([self.family(), self.prefix, u8::from(self.is_cidr), self.width / 8]);
        out.extend(self.octets());
        Ok(())
    }

    /// The family, the network, the length of the prefix, then the whole address.
    fn write_key(&self, out: &mut Vec<u8>) {
        let start = usize::from(16 - self.width / 8);
        out.push(self.width);
        out.extend_from_slice(&self.network().address.to_be_bytes()[start..]);
        out.push(self.prefix);
        out.extend_from_slice(&self.address.to_be_bytes()[start..]);
    }

    fn hash(&self, seed: i64) -> SqlResult<i64> {
        Ok(lookup3::bytes(&[&[self.family(), self.prefix], &self.octets()[..]].concat(), seed))
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Inet>()
    }

    fn coerce(&self, to: SqlType, _: bool) -> SqlResult<Option<Datum>> {
        Ok((self.is_cidr && to == SqlType::INET).then(|| Datum::custom(self.with_address(self.address))))
    }
}
