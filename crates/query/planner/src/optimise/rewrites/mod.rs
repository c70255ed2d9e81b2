//! The rewrites: changes of a logical plan that need no comparison of costs.

pub mod barriers;
pub mod decorrelate;
pub mod implied_conditions;
pub mod init_plans;
pub mod inline_ctes;
pub mod invariant_subqueries;
pub mod late_subqueries;
pub mod order_filters;
pub mod prune;
pub mod push_filters;
