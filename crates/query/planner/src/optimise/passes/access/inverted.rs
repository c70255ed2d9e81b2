//! Matches conditions with inverted indexes.

use functions::Expr;
use types::{FunctionId, KeyFidelity, SqlType, operators};

use crate::optimise::analysis::indexes::Candidate;
use crate::optimise::analysis::sargs::is_scan_constant;
use crate::plan::{Conversion, InvertedSearch, InvertedTerm};

/// A search of `indexes` that finds at least the rows which satisfy all `conditions`; `None` if no index helps.
pub(super) fn search_for(indexes: &[Candidate<'_>], conditions: &[Expr]) -> Option<InvertedSearch> {
    let mut searches: Vec<_> = conditions.iter().filter_map(|condition| search_for_one(indexes, condition)).collect();
    if searches.len() > 1 { Some(InvertedSearch::Intersection(searches)) } else { searches.pop() }
}

fn search_for_one(indexes: &[Candidate<'_>], condition: &Expr) -> Option<InvertedSearch> {
    match condition {
        Expr::And(terms) => search_for(indexes, terms),
        Expr::Or(terms) => {
            terms.iter().map(|term| search_for_one(indexes, term)).collect::<Option<_>>().map(InvertedSearch::Union)
        }
        Expr::Call { function, args, .. } => {
            let [left, right] = &args[..] else { return None };
            let commuted = || term(indexes, operators::commutator(*function)?, right, left);
            term(indexes, *function, left, right).or_else(commuted).map(InvertedSearch::Term)
        }
        _ => None,
    }
}

fn term(indexes: &[Candidate<'_>], function: FunctionId, indexed: &Expr, operand: &Expr) -> Option<InvertedTerm> {
    if !is_scan_constant(operand) || depends_on_collation(function, [indexed, operand]) {
        return None;
    }
    indexes.iter().find_map(|Candidate { index, keys, classes, .. }| {
        // A widening cast keeps the value, but not its entries in the index.
        let has_same_entries = |ty: SqlType| {
            Conversion::between(ty, indexed.ty()) == Some(Conversion::None) || ty.base() == indexed.ty().base()
        };
        let column = keys.key_part(indexed).filter(|column| keys.type_of(*column).is_some_and(has_same_entries))?;
        if !keys.preserves(column, KeyFidelity::Order) {
            return None;
        }
        let mut parts = index.columns.iter().zip(classes);
        let part = parts.position(|(part, class)| part.column == column && class.supports(function))?;
        Some(InvertedTerm { index: index.id, part, class: classes[part], function, operand: operand.clone() })
    })
}

/// Whether a text comparison follows rules of its collation that the entries of an index, which ignore it, do not share.
fn depends_on_collation(function: FunctionId, operands: [&Expr; 2]) -> bool {
    let collations = operands.map(|operand| operand.ty().collation);
    match functions::by_id(function).map_or("", |entry| entry.source) {
        "texticlike" => collations.iter().any(|collation| collation.is_linguistic()),
        _ => collations.iter().any(|collation| !collation.is_deterministic()),
    }
}
