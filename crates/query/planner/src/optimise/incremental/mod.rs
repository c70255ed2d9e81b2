//! Compiles the query of an incremental materialized view into a [`Circuit`]: a tree of operators, each of which derives
//! the change of its result from the changes of its inputs. `executor::incremental` runs it.
//!
//! The circuit follows the query's normal form. It names no indexes or join methods: whatever an operator has to read is a
//! [`Query`], which the search plans for the rows at hand.

mod circuit;
mod compile;
mod constancy;
mod cross_joins;
mod definitions;
mod folds;
mod groups;
mod normal_form;
mod query;
mod refusal;
mod string_bodies;
mod ties;

pub use self::circuit::{
    Circuit, Fold, FoldKind, Grouping, JoinStep, Mapping, Member, Step, StepKind, SubqueryLink, TableRead,
};
pub use self::definitions::UsedDefinitions;
pub use self::query::Query;
