//! Powers of ten, which bring the mantissas of the fast form to one scale.

/// Powers of ten that fit an i128.
const POWERS: [i128; 39] = {
    let mut powers = [1_i128; 39];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

#[inline]
pub(super) fn power_of_ten(exponent: u16) -> Option<i128> {
    POWERS.get(usize::from(exponent)).copied()
}

/// Both mantissas at the larger scale, where they fit.
#[inline]
pub(super) fn align(a: i128, a_scale: u16, b: i128, b_scale: u16) -> Option<(i128, i128)> {
    if a_scale == b_scale {
        Some((a, b))
    } else if a_scale < b_scale {
        Some((a.checked_mul(power_of_ten(b_scale - a_scale)?)?, b))
    } else {
        Some((a, b.checked_mul(power_of_ten(a_scale - b_scale)?)?))
    }
}
