//! pg_snapshot and txid_snapshot: the transactions that were in progress at some moment, as `xmin:xmax:xip,…`.

use super::CustomType;
use crate::binary::{Input, invalid};
use crate::error::invalid_syntax;
use crate::{CustomValue, Datum, EvalContext, SqlType};
use sqlstate::SqlResult;

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| matches!(ty, SqlType::PG_SNAPSHOT | SqlType::TXID_SNAPSHOT),
    parse: |text, ty, _| parse(text, ty).map(Datum::custom).ok_or_else(|| invalid_syntax("pg_snapshot", text)),
    receive: |input, ty, _| receive(input, ty).map(Datum::custom),
    load: None,
    ordered: false,
};

#[derive(Debug)]
pub struct Snapshot {
    ty: SqlType,
    pub xmin: i64,
    pub xmax: i64,
    /// Ascending, from `xmin` to below `xmax`.
    pub in_progress: Vec<i64>,
}

impl Snapshot {
    fn checked(ty: SqlType, xmin: i64, xmax: i64, mut in_progress: Vec<i64>) -> Option<Snapshot> {
        in_progress.dedup();
        let is_valid = (1..=xmax).contains(&xmin)
            && in_progress.is_sorted()
            && in_progress.iter().all(|xid| (xmin..xmax).contains(xid));
        is_valid.then_some(Snapshot { ty, xmin, xmax, in_progress })
    }
}

fn parse(text: &str, ty: SqlType) -> Option<Snapshot> {
    let (xmin, rest) = text.split_once(':')?;
    let (xmax, list) = rest.split_once(':')?;
    let xids = list.split_terminator(',').inspect(|_| interrupt::checkpoint());
    let in_progress = xids.map(|xid| xid.parse().ok()).collect::<Option<_>>()?;
    Snapshot::checked(ty, xmin.parse().ok()?, xmax.parse().ok()?, in_progress)
}

fn receive(input: &mut Input<'_>, ty: SqlType) -> SqlResult<Snapshot> {
    let (count, xmin, xmax) = (input.count(size_of::<i64>())?, input.i64()?, input.i64()?);
    let in_progress = (0..count).map(|_| input.i64()).collect::<SqlResult<_>>()?;
    Snapshot::checked(ty, xmin, xmax, in_progress).ok_or_else(|| invalid("invalid external pg_snapshot data"))
}

impl CustomValue for Snapshot {
    fn ty(&self) -> SqlType {
        self.ty
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        let list: Vec<String> = self.in_progress.iter().map(i64::to_string).collect();
        out.push_str(&format!("{}:{}:{}", self.xmin, self.xmax, list.join(",")));
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        self.write_key(out);
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        out.extend((self.in_progress.len() as i32).to_be_bytes());
        out.extend([self.xmin, self.xmax].iter().chain(&self.in_progress).flat_map(|xid| xid.to_be_bytes()));
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Snapshot>() + size_of_val(&self.in_progress[..])
    }
}
