//! The random choices of a sample, each of which depends only on the seed and on what is chosen.

use std::hash::{BuildHasher, Hash};

use foldhash::quality::FixedState;
use planner::plan::TableSample;
use sqlstate::{SqlError, SqlResult};
use types::Datum;

use crate::Context;

#[derive(Clone, Copy)]
pub(super) struct Coin {
    seed: u64,
    fraction: f64,
}

impl Coin {
    pub async fn new(ctx: &Context, sample: &TableSample) -> SqlResult<Coin> {
        let invalid = |message| Err(SqlError::new(sqlstate::INVALID_TABLESAMPLE_ARGUMENT, message));
        let fraction = match ctx.value(&sample.percent, &[]).await? {
            Datum::Float4(percent) if (0.0..=100.0).contains(&percent) => f64::from(percent) / 100.0,
            Datum::Null => return invalid("TABLESAMPLE parameter cannot be null"),
            _ => return invalid("sample percentage must be between 0 and 100"),
        };
        let seed = match &sample.seed {
            None => {
                ctx.session()?.note_random_choice();
                ctx.shared.env.random_u64()
            }
            Some(seed) => {
                let Datum::Float8(seed) = ctx.value(seed, &[]).await? else {
                    let message = "TABLESAMPLE REPEATABLE parameter cannot be null";
                    return Err(SqlError::new(sqlstate::INVALID_TABLESAMPLE_REPEAT, message));
                };
                seed.to_bits()
            }
        };
        Ok(Coin { seed, fraction })
    }

    /// An independent coin for the part of a table with this number.
    pub fn for_part(self, number: usize) -> Coin {
        Coin { seed: self.hash(number), ..self }
    }

    pub fn chooses(self, unit: impl Hash) -> bool {
        f64::from((self.hash(unit) >> 32) as u32) < self.fraction * 2_f64.powi(32)
    }

    fn hash(self, value: impl Hash) -> u64 {
        FixedState::default().hash_one((self.seed, value))
    }
}
