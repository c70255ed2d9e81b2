//! The formats that write rounded differences between positions: Tiny WKB, and Google's encoded polylines.

use prost::encoding::encode_varint;
use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Coord, Geometry, Kind, Shape};

/// Maps 0, -1, 1, -2 and so on to 0, 1, 2, 3.
fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// `digits` are the decimal places of X and Y, of Z and of M.
pub fn tiny_wkb(geometry: &Geometry, digits: [i32; 3]) -> SqlResult<Vec<u8>> {
    if digits[0].abs() > 7 || digits[1..].iter().any(|it| !(0..=7).contains(it)) {
        return Err(SqlError::of_extension(
            "ST_AsTWKB: the precision must be between -7 and 7, and not negative for Z and M",
        ));
    }
    let mut writer = TinyWriter { out: Vec::new(), geometry, digits, last: [0; 4] };
    writer.tagged(geometry.shape());
    Ok(writer.out)
}

struct TinyWriter<'g> {
    out: Vec<u8>,
    geometry: &'g Geometry,
    digits: [i32; 3],
    last: [i64; 4],
}

impl TinyWriter<'_> {
    fn tagged(&mut self, shape: &Shape) {
        const HAS_MORE_AXES: u8 = 8;
        const IS_EMPTY: u8 = 16;
        let (axes, [xy, z, m]) = (self.geometry.axes(), self.digits);
        self.out.push(shape.kind() as u8 | ((zigzag(xy.into()) as u8) << 4));
        self.out.push(u8::from(axes.count() > 2) * HAS_MORE_AXES + u8::from(shape.is_empty()) * IS_EMPTY);
        self.out.extend(
            (axes.count() > 2)
                .then(|| u8::from(axes.z) | (u8::from(axes.m) << 1) | ((z as u8) << 2) | ((m as u8) << 5)),
        );
        self.last = [0; 4];
        if !shape.is_empty() {
            self.body(shape);
        }
    }

    fn body(&mut self, shape: &Shape) {
        match shape {
            Shape::Point(point) => self.path(point.as_slice(), None),
            Shape::Line(line) => self.path(line, Some(2)),
            Shape::Polygon(rings) => {
                encode_varint(rings.len() as u64, &mut self.out);
                rings.iter().for_each(|ring| self.path(ring, Some(4)));
            }
            Shape::Multi(kind, members) => {
                let members = members.iter().filter(|member| *kind != Kind::MultiPoint || !member.is_empty());
                encode_varint(members.clone().count() as u64, &mut self.out);
                members
                    .for_each(|member| if kind.member().is_some() { self.body(member) } else { self.tagged(member) });
            }
        }
    }

    /// A path with a count drops repeated positions, as long as it keeps `vertices_min`.
    fn path(&mut self, path: &[Coord], vertices_min: Option<usize>) {
        let ([xy, z, m], mut left, mut steps) =
            (self.digits.map(|digits| 10.0_f64.powi(digits)), path.len(), Vec::new());
        for (at, coord) in path.iter().enumerate() {
            let mut next = [0; 4];
            let scaled = Coord { x: coord.x * xy, y: coord.y * xy, z: coord.z * z, m: coord.m * m };
            next.iter_mut()
                .zip(self.geometry.axes().ordinates(scaled))
                .for_each(|(slot, it)| *slot = it.round() as i64);
            if at > 0 && next == self.last && vertices_min.is_some_and(|least| left > least) {
                left -= 1;
                continue;
            }
            (0..self.geometry.axes().count())
                .for_each(|axis| encode_varint(zigzag(next[axis].wrapping_sub(self.last[axis])), &mut steps));
            self.last = next;
        }
        if vertices_min.is_some() {
            encode_varint(left as u64, &mut self.out);
        }
        self.out.append(&mut steps);
    }
}

/// A polyline has five bits in each character, from `?` on. The sixth bit says that more follow.
const FIRST_CHARACTER: u8 = b'?';
const CONTINUES: u8 = 32;

pub fn polyline(path: impl Iterator<Item = Coord>, digits: i32) -> String {
    let (mut text, mut last) = (String::new(), [0_i64; 2]);
    for next in path.map(|coord| [coord.y, coord.x].map(|degrees| (degrees * 10.0_f64.powi(digits)).round() as i64)) {
        for mut bits in [0, 1].map(|axis| zigzag(next[axis].wrapping_sub(last[axis]))) {
            while bits >= CONTINUES.into() {
                text.push(char::from(FIRST_CHARACTER + CONTINUES + bits as u8 % CONTINUES));
                bits /= u64::from(CONTINUES);
            }
            text.push(char::from(FIRST_CHARACTER + bits as u8));
        }
        last = next;
    }
    text
}

pub fn read_polyline(text: &str, digits: i32) -> SqlResult<Vec<Coord>> {
    let is_last = |byte: &u8| *byte < FIRST_CHARACTER + CONTINUES;
    let number = |bytes: &[u8]| {
        let is_valid = bytes.len() <= 12
            && bytes.last().is_some_and(is_last)
            && bytes.iter().all(|byte| (b'?'..=b'~').contains(byte));
        let bits = || bytes.iter().rfold(0, |bits, byte| (bits << 5) | i64::from((byte - FIRST_CHARACTER) % CONTINUES));
        is_valid.then(bits).map(|bits| (bits >> 1) ^ -(bits & 1))
    };
    let steps: Option<Vec<i64>> = text.as_bytes().split_inclusive(is_last).map(number).collect();
    let Some((pairs, [])) = steps.as_deref().map(<[i64]>::as_chunks::<2>) else {
        return Err(SqlError::of_extension("lwgeom_from_encoded_polyline: input is not an encoded polyline"));
    };
    let mut sums = [0_i64; 2];
    let position = |step: &[i64; 2]| {
        sums = [0, 1].map(|axis| sums[axis].wrapping_add(step[axis]));
        let [y, x] = sums.map(|sum| sum as f64 / 10.0_f64.powi(digits));
        Coord::new(x, y)
    };
    Ok(pairs.iter().map(position).collect())
}
