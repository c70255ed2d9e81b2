//! inet and cidr.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::binary::{Input, invalid};
use crate::custom::CustomType;
use crate::error::invalid_syntax;
use crate::native::{Table, scalar};
use crate::{CustomValue, Datum, EvalContext, EvalError, EvalResult, SqlType};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| matches!(ty, SqlType::INET | SqlType::CIDR),
    parse: |text, ty, _| parse(text, ty == SqlType::CIDR).map(Datum::custom),
    receive: |input, ty, _| receive(input, ty == SqlType::CIDR).map(Datum::custom),
    load: None,
    ordered: true,
};

pub(super) const FUNCTIONS: Table = &[
    scalar!("network_sub", |a: &Inet, b: &Inet| a.prefix > b.prefix && a.overlaps(b)),
    scalar!("network_subeq", |a: &Inet, b: &Inet| a.prefix >= b.prefix && a.overlaps(b)),
    scalar!("network_sup", |a: &Inet, b: &Inet| a.prefix < b.prefix && a.overlaps(b)),
    scalar!("network_supeq", |a: &Inet, b: &Inet| a.prefix <= b.prefix && a.overlaps(b)),
    scalar!("network_overlap", |a: &Inet, b: &Inet| a.overlaps(b)),
    scalar!("network_host", |a: &Inet| a.host()),
    scalar!("network_show", |a: &Inet| format!("{}/{}", a.host(), a.prefix)),
    scalar!("inet_abbrev", |a: &Inet| a.text()),
    scalar!("cidr_abbrev", |a: &Inet| a.abbreviated()),
    scalar!("network_masklen", |a: &Inet| i32::from(a.prefix)),
    scalar!("network_family", |a: &Inet| if a.width == 32 { 4 } else { 6 }),
    scalar!("network_network", |a: &Inet| a.network()),
    scalar!("inet_to_cidr", |a: &Inet| a.network()),
    scalar!("network_broadcast", |a: &Inet| a.with_address(a.address | a.host_mask())),
    scalar!("network_netmask", |a: &Inet| Inet { prefix: a.width, ..a.with_address(!a.host_mask()) }),
    scalar!("network_hostmask", |a: &Inet| Inet { prefix: a.width, ..a.with_address(a.host_mask()) }),
    scalar!("inet_set_masklen", |a: &Inet, length: i32| a.with_prefix(length)),
    scalar!("cidr_set_masklen", |a: &Inet, length: i32| a.with_prefix(length)?.network()),
    scalar!("inet_same_family", |a: &Inet, b: &Inet| a.width == b.width),
    scalar!("inet_merge", |a: &Inet, b: &Inet| merge(a, b)),
    scalar!("inetnot", |a: &Inet| a.with_address(!a.address)),
    scalar!("inetand", |a: &Inet, b: &Inet| combine(a, b, "AND", a.address & b.address)),
    scalar!("inetor", |a: &Inet, b: &Inet| combine(a, b, "OR", a.address | b.address)),
    scalar!("inetpl", |a: &Inet, offset: i64| a.plus(i128::from(offset))),
    scalar!("sql2631", |offset: i64, a: &Inet| a.plus(i128::from(offset))),
    scalar!("inetmi_int8", |a: &Inet, offset: i64| a.plus(-i128::from(offset))),
    scalar!("inetmi", |a: &Inet, b: &Inet| distance(a, b)),
];

/// The address families of the binary form.
const FAMILY_V4: u8 = 2;
const FAMILY_V6: u8 = 3;

#[derive(Clone, Copy, Debug)]
struct Inet {
    /// In the low `width` bits.
    address: u128,
    /// 32 or 128.
    width: u8,
    prefix: u8,
    is_cidr: bool,
}

fn low_bits(count: u8) -> u128 {
    u128::MAX.checked_shr(128 - u32::from(count)).unwrap_or(0)
}

fn out_of_range() -> EvalError {
    EvalError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

impl Inet {
    fn family(&self) -> u8 {
        if self.width == 32 { FAMILY_V4 } else { FAMILY_V6 }
    }

    fn octets(&self) -> Vec<u8> {
        self.address.to_be_bytes()[usize::from(16 - self.width / 8)..].to_vec()
    }

    fn host_mask(&self) -> u128 {
        low_bits(self.width - self.prefix)
    }

    fn with_address(&self, address: u128) -> Inet {
        Inet { address: address & low_bits(self.width), is_cidr: false, ..*self }
    }

    fn with_prefix(&self, length: i32) -> EvalResult<Inet> {
        match u8::try_from(length) {
            Ok(prefix) if prefix <= self.width => Ok(Inet { prefix, ..*self }),
            _ if length == -1 => Ok(Inet { prefix: self.width, ..*self }),
            _ => Err(EvalError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid mask length: {length}"))),
        }
    }

    fn network(&self) -> Inet {
        Inet { address: self.address & !self.host_mask(), is_cidr: true, ..*self }
    }

    fn overlaps(&self, other: &Inet) -> bool {
        self.width == other.width && (self.address ^ other.address) & !(self.host_mask() | other.host_mask()) == 0
    }

    fn plus(&self, offset: i128) -> EvalResult<Inet> {
        let sum = self.address.checked_add_signed(offset).filter(|sum| *sum <= low_bits(self.width));
        sum.map(|sum| self.with_address(sum)).ok_or_else(out_of_range)
    }

    fn host(&self) -> String {
        let v4 = Ipv4Addr::from_bits(self.address as u32);
        match self.address {
            _ if self.width == 32 => v4.to_string(),
            0x1_0000..=0xffff_ffff => format!("::{v4}"),
            address => Ipv6Addr::from_bits(address).to_string(),
        }
    }

    fn text(&self) -> String {
        if self.is_cidr || self.prefix < self.width { format!("{}/{}", self.host(), self.prefix) } else { self.host() }
    }

    /// Omits the octets of an IPv4 network that the prefix does not reach.
    fn abbreviated(&self) -> String {
        let host = self.host();
        let octets = if self.width == 32 { usize::from(self.prefix.div_ceil(8).max(1)) } else { usize::MAX };
        format!("{}/{}", host.split('.').take(octets).collect::<Vec<_>>().join("."), self.prefix)
    }
}

fn check_same_family(a: &Inet, b: &Inet, message: impl Into<String>) -> EvalResult<()> {
    if a.width == b.width { Ok(()) } else { Err(EvalError::new(sqlstate::INVALID_PARAMETER_VALUE, message)) }
}

fn combine(a: &Inet, b: &Inet, operation: &str, address: u128) -> EvalResult<Inet> {
    check_same_family(a, b, format!("cannot {operation} inet values of different sizes"))?;
    Ok(Inet { prefix: a.prefix.max(b.prefix), ..a.with_address(address) })
}

fn merge(a: &Inet, b: &Inet) -> EvalResult<Inet> {
    check_same_family(a, b, "cannot merge addresses from different families")?;
    let common = (a.address ^ b.address).leading_zeros() as u8 - (128 - a.width);
    Ok(Inet { prefix: common.min(a.prefix).min(b.prefix), ..*a }.network())
}

fn distance(a: &Inet, b: &Inet) -> EvalResult<i64> {
    check_same_family(a, b, "cannot subtract inet values of different sizes")?;
    i64::try_from(a.address.wrapping_sub(b.address) as i128).map_err(|_| out_of_range())
}

fn parse(text: &str, is_cidr: bool) -> EvalResult<Inet> {
    let value =
        parse_address(text, is_cidr).ok_or_else(|| invalid_syntax(if is_cidr { "cidr" } else { "inet" }, text))?;
    if is_cidr && value.address & value.host_mask() != 0 {
        return Err(EvalError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid cidr value: \"{text}\""))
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

fn receive(input: &mut Input<'_>, is_cidr: bool) -> EvalResult<Inet> {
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

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) {
        out.push_str(&self.text());
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> EvalResult<()> {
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

    fn hash(&self, seed: i64) -> EvalResult<i64> {
        Ok(crate::hash::bytes(&[&[self.family(), self.prefix], &self.octets()[..]].concat(), seed))
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Inet>()
    }

    fn coerce(&self, to: SqlType, _: bool) -> EvalResult<Option<Datum>> {
        Ok((self.is_cidr && to == SqlType::INET).then(|| Datum::custom(self.with_address(self.address))))
    }
}
