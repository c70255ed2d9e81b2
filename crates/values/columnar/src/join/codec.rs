//! The binary form of a join with its table. The receiver links the keys again.

use functions::codec;
use types::stored::{Malformed, take_u8};

use super::probe::{Join, JoinOutput};
use super::table::{JoinKeys, JoinTable};
use crate::codec::{Unencodable, put_flags, put_list, put_option, take_flags, take_list, take_option};

const OUTPUTS: [JoinOutput; 4] =
    [JoinOutput::Pairs, JoinOutput::PaddedPairs, JoinOutput::MatchedLeft, JoinOutput::UnmatchedLeft];

impl Join {
    pub(crate) fn put_all(&self, out: &mut Vec<u8>) -> Result<(), Unencodable> {
        put_list(out, &self.keys.left, codec::put);
        put_list(out, &self.keys.right, codec::put);
        put_option(out, self.condition.as_ref(), codec::put);
        out.push(OUTPUTS.iter().position(|output| *output == self.output).expect("all outputs are listed") as u8);
        put_flags(out, &self.is_wanted);
        self.table.put_all(out)
    }

    pub(crate) fn take_all(input: &mut &[u8]) -> Result<Join, Malformed> {
        Ok(Join {
            keys: JoinKeys::new(take_list(input, codec::take)?, &take_list(input, codec::take)?),
            condition: take_option(input, codec::take)?,
            output: *OUTPUTS.get(usize::from(take_u8(input)?)).ok_or(Malformed)?,
            is_wanted: take_flags(input)?,
            table: JoinTable::take_all(input)?,
        })
    }
}
