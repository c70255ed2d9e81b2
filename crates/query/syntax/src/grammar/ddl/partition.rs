//! Grammar of declarative partitioning.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    /// `PARTITION BY …`, if it follows.
    pub(crate) fn partition_by(&mut self) -> SyntaxResult<Option<PartitionBy>> {
        let at = self.at();
        if !self.take_kws(&[Kw::Partition, Kw::By]) {
            return Ok(None);
        }
        let strategy = match self.name()?.as_str() {
            "range" => PartitionStrategy::Range,
            "list" => PartitionStrategy::List,
            "hash" => PartitionStrategy::Hash,
            other => {
                let message = format!("unrecognized partitioning strategy \"{other}\"");
                return Err(SyntaxError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
            }
        };
        Ok(Some(PartitionBy { strategy, keys: self.parenthesized(Self::unordered_index_element)?, at }))
    }

    /// The clauses after `PARTITION OF`.
    pub(crate) fn partition_of(&mut self, table: &mut CreateTable) -> SyntaxResult<()> {
        let parent = self.object_name()?;
        let mut columns = Vec::new();
        if self.peek() == TokenKind::LeftParen {
            self.parenthesized(|parser| {
                if parser.begins_table_constraint() {
                    table.elements.push(TableElement::Constraint(parser.table_constraint()?));
                } else {
                    let name = parser.name()?;
                    parser.take_kws(&[Kw::With, Kw::Options]);
                    columns.push(PartitionColumn { name, constraints: parser.column_qualifiers()?.1 });
                }
                Ok(())
            })?;
        }
        table.partition_of = Some(PartitionOf { parent, columns, bound: self.partition_bound()? });
        Ok(())
    }

    fn partition_bound(&mut self) -> SyntaxResult<PartitionBound> {
        let at = self.at();
        if self.take_kw(Kw::Default) {
            return Ok(PartitionBound { kind: PartitionBoundKind::Default, at });
        }
        self.expect_kws(&[Kw::For, Kw::Values])?;
        let at = self.at();
        let kind = if self.take_kw(Kw::In) {
            PartitionBoundKind::List(self.parenthesized(Self::expression)?)
        } else if self.take_kw(Kw::From) {
            let from = self.parenthesized(Self::range_bound)?;
            self.expect_kw(Kw::To)?;
            PartitionBoundKind::Range { from, to: self.parenthesized(Self::range_bound)? }
        } else {
            self.expect_kw(Kw::With)?;
            self.hash_bound()?
        };
        Ok(PartitionBound { kind, at })
    }

    fn range_bound(&mut self) -> SyntaxResult<RangeBound> {
        let expr = self.expression()?;
        Ok(match &expr.kind {
            ExprKind::Column(names) if names.len() == 1 && names[0] == *"minvalue" => RangeBound::MinValue(expr.at),
            ExprKind::Column(names) if names.len() == 1 && names[0] == *"maxvalue" => RangeBound::MaxValue(expr.at),
            _ => RangeBound::Value(expr),
        })
    }

    fn hash_bound(&mut self) -> SyntaxResult<PartitionBoundKind> {
        let (mut modulus, mut remainder) = (None, None);
        for (name, value) in self.parenthesized(|parser| Ok((parser.non_reserved()?, parser.small_integer()?)))? {
            let field = match name.as_str() {
                "modulus" => &mut modulus,
                "remainder" => &mut remainder,
                _ => {
                    return Err(
                        self.error_at(format!("unrecognized hash partition bound specification \"{name}\""), name.at)
                    );
                }
            };
            if field.replace(value).is_some() {
                let message = format!("{name} for hash partition provided more than once");
                return Err(self.locate(SyntaxError::new(sqlstate::DUPLICATE_OBJECT, message), name.at));
            }
        }
        let missing =
            |name| SyntaxError::new(sqlstate::SYNTAX_ERROR, format!("{name} for hash partition must be specified"));
        Ok(PartitionBoundKind::Hash {
            modulus: modulus.ok_or_else(|| missing("modulus"))?,
            remainder: remainder.ok_or_else(|| missing("remainder"))?,
        })
    }

    pub(crate) fn attach_partition(&mut self, kind: ObjectKind) -> SyntaxResult<AlterTableAction> {
        self.expect_kws(&[Kw::Attach, Kw::Partition])?;
        let partition = self.object_name()?;
        if kind == ObjectKind::Index {
            return Ok(AlterTableAction::AttachIndex(partition));
        }
        Ok(AlterTableAction::AttachPartition { partition, bound: self.partition_bound()? })
    }

    pub(crate) fn detach_partition(&mut self) -> SyntaxResult<AlterTableAction> {
        self.expect_kws(&[Kw::Detach, Kw::Partition])?;
        let partition = self.object_name()?;
        if self.take_kw(Kw::Finalize) {
            return Ok(AlterTableAction::NotSupported("DETACH PARTITION ... FINALIZE"));
        }
        Ok(AlterTableAction::DetachPartition { partition, concurrently: self.take_kw(Kw::Concurrently) })
    }
}
