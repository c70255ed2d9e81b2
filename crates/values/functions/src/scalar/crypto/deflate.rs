//! The DEFLATE format (RFC 1951), as far as OpenPGP messages need it: all of it is read, and stored blocks are written.

/// Bounds the memory of a small input that expands enormously.
const OUTPUT_BYTES_MAX: usize = 256 << 20;
const END_OF_BLOCK: usize = 256;
const CODE_BITS_MAX: usize = 15;

/// The order in which a dynamic block lists the lengths of the code for its code lengths.
const LENGTH_ORDER: [usize; 19] = [16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15];

/// The data in stored blocks, followed by an empty final one.
pub(super) fn store(data: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(data.len() + 16);
    for block in data.chunks(usize::from(u16::MAX)).chain([&[][..]]) {
        let length = block.len() as u16;
        out.push(u8::from(block.is_empty()));
        out.extend([length.to_le_bytes(), (!length).to_le_bytes()].as_flattened());
        out.extend_from_slice(block);
    }
    out
}

/// `None` for malformed or oversized data.
pub(super) fn inflate(data: &[u8]) -> Option<Vec<u8>> {
    let (mut bits, mut out) = (Bits { data, position: 0 }, Vec::new());
    loop {
        let is_last = bits.take(1)? == 1;
        match bits.take(2)? {
            0 => out.extend_from_slice(bits.stored_block()?),
            1 => {
                let lengths = [&[8; 144][..], &[9; 112], &[7; 24], &[8; 8]].concat();
                bits.coded_block(&Code::new(&lengths), &Code::new(&[5; 30]), &mut out)?;
            }
            2 => {
                let (literals, distances) = bits.dynamic_codes()?;
                bits.coded_block(&literals, &distances, &mut out)?;
            }
            _ => return None,
        }
        if is_last {
            return Some(out);
        }
    }
}

/// A canonical Huffman code.
struct Code {
    /// The number of symbols of each length.
    counts: [usize; CODE_BITS_MAX + 1],
    /// By length, then by value.
    symbols: Vec<usize>,
}

impl Code {
    fn new(lengths: &[usize]) -> Code {
        let mut symbols: Vec<usize> = (0..lengths.len()).filter(|symbol| lengths[*symbol] > 0).collect();
        symbols.sort_by_key(|symbol| lengths[*symbol]);
        Code { counts: std::array::from_fn(|bits| lengths.iter().filter(|length| **length == bits).count()), symbols }
    }
}

struct Bits<'a> {
    data: &'a [u8],
    /// In bits.
    position: usize,
}

impl<'a> Bits<'a> {
    /// A number with its lowest bit first.
    fn take(&mut self, count: usize) -> Option<usize> {
        (0..count).try_fold(0, |number, place| {
            let bit = self.data.get(self.position / 8)? >> (self.position % 8) & 1;
            self.position += 1;
            Some(number | usize::from(bit) << place)
        })
    }

    fn symbol(&mut self, code: &Code) -> Option<usize> {
        // `rank` is the position of the bits so far among the unused codes of their length.
        let (mut rank, mut shorter) = (0, 0);
        for count in &code.counts[1..] {
            rank = rank << 1 | self.take(1)?;
            if rank < *count {
                return code.symbols.get(shorter + rank).copied();
            }
            (rank, shorter) = (rank - count, shorter + count);
        }
        None
    }

    fn stored_block(&mut self) -> Option<&'a [u8]> {
        self.position = self.position.next_multiple_of(8);
        let (length, complement) = (self.take(16)?, self.take(16)?);
        let block = self.data.get(self.position / 8..)?.get(..length).filter(|_| length + complement == 0xffff)?;
        self.position += 8 * length;
        Some(block)
    }

    /// The codes for literals and lengths, and for distances.
    fn dynamic_codes(&mut self) -> Option<(Code, Code)> {
        let (literals, distances, listed) = (self.take(5)? + 257, self.take(5)? + 1, self.take(4)? + 4);
        let mut lengths = [0; LENGTH_ORDER.len()];
        for symbol in &LENGTH_ORDER[..listed] {
            lengths[*symbol] = self.take(3)?;
        }
        let (code, mut lengths) = (Code::new(&lengths), Vec::new());
        while lengths.len() < literals + distances {
            let (length, times) = match self.symbol(&code)? {
                16 => (*lengths.last()?, self.take(2)? + 3),
                17 => (0, self.take(3)? + 3),
                18 => (0, self.take(7)? + 11),
                length => (length, 1),
            };
            lengths.extend(std::iter::repeat_n(length, times));
        }
        Some((Code::new(&lengths[..literals]), Code::new(&lengths[literals..literals + distances])))
    }

    fn coded_block(&mut self, literals: &Code, distances: &Code, out: &mut Vec<u8>) -> Option<()> {
        while out.len() < OUTPUT_BYTES_MAX {
            let length = match self.symbol(literals)? {
                literal @ ..END_OF_BLOCK => {
                    out.push(literal as u8);
                    continue;
                }
                END_OF_BLOCK => return Some(()),
                285 => 258,
                symbol => self.extended(symbol - 257, 4)? + 3,
            };
            let symbol = self.symbol(distances)?;
            let start = out.len().checked_sub(self.extended(symbol, 2)? + 1)?;
            (start..start + length).for_each(|from| out.push(out[from]));
        }
        None
    }

    /// The number that a length or distance symbol and its extra bits give. Each `group` symbols have one bit more.
    fn extended(&mut self, symbol: usize, group: usize) -> Option<usize> {
        match (symbol / group).checked_sub(1) {
            None => Some(symbol),
            Some(extra) => Some(((group + symbol % group) << extra) + self.take(extra)?),
        }
    }
}
