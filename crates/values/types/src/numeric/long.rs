//! Long multiplication and division, which can take long enough to be cancelled.

use super::digits::{BASE, Digits};
use crate::EvalContext;
use crate::cancel::Progress;
use sqlstate::SqlResult;

impl Digits {
    /// The exact product, with the sum of the scales.
    pub fn mul(&self, other: &Digits, ctx: &EvalContext<'_>) -> SqlResult<Digits> {
        if self.is_zero() || other.is_zero() {
            return Ok(Digits::zero(self.scale + other.scale));
        }
        let mut sums = vec![0_u64; self.digits.len() + other.digits.len()];
        let mut progress = Progress::new(ctx);
        // Each product is below 10^8, so the sums cannot overflow before the carries are spread.
        for (i, a) in self.digits.iter().enumerate().filter(|(_, a)| **a != 0) {
            progress.advance(other.digits.len())?;
            for (sum, b) in sums[i + 1..].iter_mut().zip(&other.digits) {
                *sum += u64::from(u32::from(*a) * u32::from(*b));
            }
        }
        let mut carry = 0;
        let mut digits = vec![0; sums.len()];
        for (sum, out) in sums.iter().zip(digits.iter_mut()).rev() {
            let value = sum + carry;
            *out = (value % 10_000) as u16;
            carry = value / 10_000;
        }
        let mut product = Digits {
            negative: self.negative != other.negative,
            weight: self.weight + other.weight + 1,
            scale: self.scale + other.scale,
            digits,
        };
        product.normalize();
        Ok(product)
    }

    /// The quotient to `scale` decimal digits, rounded half away from zero or truncated. The divisor is not zero.
    pub fn div(&self, other: &Digits, scale: i32, round: bool, ctx: &EvalContext<'_>) -> SqlResult<Digits> {
        assert!(!other.is_zero(), "the caller has reported a division by zero");
        if self.is_zero() {
            return Ok(Digits::zero(scale));
        }
        // As many base-10000 digits after the point as `scale` needs, and one to round by.
        let weight = self.weight - other.weight;
        let wanted = weight + 1 + (scale + 3).div_euclid(4) + 1;
        if wanted <= 0 {
            return Ok(Digits::zero(scale));
        }
        let quotient = long_division(&self.digits, &other.digits, wanted as usize, ctx)?;
        let mut result = Digits { negative: self.negative != other.negative, weight, scale, digits: quotient };
        result.normalize();
        if round {
            result.round(scale)
        } else {
            result.truncate(scale)
        }
        Ok(result)
    }
}

/// `count` base-10000 digits of `a / b`, both read as `0.d₀d₁…`; the first has the weight of the difference
/// of the weights. Knuth's algorithm D, with the divisor scaled so that its first digit is large.
fn long_division(a: &[u16], b: &[u16], count: usize, ctx: &EvalContext<'_>) -> SqlResult<Vec<u16>> {
    if let [divisor] = b {
        return Ok(short_division(a, u32::from(*divisor), count));
    }
    let factor = BASE / (u32::from(b[0]) + 1);
    let scale = |digits: &[u16], len: usize| {
        // One leading digit holds the carry.
        let mut out = vec![0_i64; len + 1];
        let mut carry = 0;
        for at in (0..len).rev() {
            let value = u32::from(digits.get(at).copied().unwrap_or(0)) * factor + carry;
            out[at + 1] = i64::from(value % BASE);
            carry = value / BASE;
        }
        out[0] = i64::from(carry);
        out
    };
    let mut rest = scale(a, count + b.len());
    let divisor = scale(b, b.len()).split_off(1);
    let base = i64::from(BASE);
    let mut quotient = Vec::with_capacity(count);
    let mut progress = Progress::new(ctx);
    for at in 0..count {
        progress.advance(divisor.len())?;
        let head = rest[at] * base + rest[at + 1];
        let mut guess = (head / divisor[0]).min(base - 1);
        while guess * divisor[1] > (head - guess * divisor[0]) * base + rest[at + 2] {
            guess -= 1;
        }
        let mut borrow = 0;
        for (place, digit) in divisor.iter().enumerate().rev() {
            let value = rest[at + 1 + place] - guess * digit - borrow;
            rest[at + 1 + place] = value.rem_euclid(base);
            borrow = -value.div_euclid(base);
        }
        rest[at] -= borrow;
        if rest[at] < 0 {
            guess -= 1;
            let mut carry = 0;
            for (place, digit) in divisor.iter().enumerate().rev() {
                let value = rest[at + 1 + place] + digit + carry;
                rest[at + 1 + place] = value % base;
                carry = value / base;
            }
            rest[at] += carry;
        }
        debug_assert_eq!(rest[at], 0, "the remainder is smaller than the divisor");
        quotient.push(guess as u16);
    }
    Ok(quotient)
}

fn short_division(a: &[u16], divisor: u32, count: usize) -> Vec<u16> {
    let mut rest = 0;
    let digit = |at| {
        rest = rest * BASE + u32::from(a.get(at).copied().unwrap_or(0));
        let quotient = rest / divisor;
        rest %= divisor;
        quotient as u16
    };
    (0..count).map(digit).collect()
}
