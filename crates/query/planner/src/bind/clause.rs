//! The clauses of statements, and what each may contain.

/// The clause that contains an expression. It decides whether aggregates, window functions and set-returning functions
/// are allowed, and appears in error messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Clause {
    #[default]
    SelectList,
    OrderBy,
    DistinctOn,
    GroupBy,
    Having,
    Where,
    JoinCondition,
    FromQuery,
    FromFunction,
    AggregateArguments,
    AggregateFilter,
    WindowArguments,
    WindowDefinition,
    WindowFrame,
    Values,
    /// The only row of an INSERT, which may hold set-returning functions.
    SingleRow,
    Limit,
    Offset,
    Update,
    MergeWhen,
    Returning,
    Check,
    Default,
    Generated,
    IndexKey,
    IndexPredicate,
    TriggerWhen,
    Policy,
    Transform,
    PartitionKey,
    PartitionBound,
    CallArguments,
    SystemTime,
}

impl Clause {
    /// Whether the clause is evaluated after grouping, and so may contain aggregates.
    pub fn is_over_groups(self) -> bool {
        matches!(
            self,
            Clause::SelectList
                | Clause::OrderBy
                | Clause::DistinctOn
                | Clause::Having
                | Clause::WindowArguments
                | Clause::WindowDefinition
        )
    }

    pub fn name(self) -> &'static str {
        match self {
            Clause::SelectList => "SELECT",
            Clause::OrderBy => "ORDER BY",
            Clause::DistinctOn => "DISTINCT ON",
            Clause::GroupBy => "GROUP BY",
            Clause::Having => "HAVING",
            Clause::Where => "WHERE",
            Clause::JoinCondition => "JOIN conditions",
            // The clause of the query that contains a LATERAL subquery. That query's aggregates are computed later.
            Clause::FromQuery => "FROM clause of their own query level",
            Clause::FromFunction => "functions in FROM",
            Clause::AggregateArguments => "aggregate function calls",
            Clause::AggregateFilter => "FILTER",
            Clause::WindowArguments => "window function calls",
            Clause::WindowDefinition => "window definitions",
            Clause::WindowFrame => "window frame offsets",
            Clause::Values | Clause::SingleRow => "VALUES",
            Clause::Limit => "LIMIT",
            Clause::Offset => "OFFSET",
            Clause::Update => "UPDATE",
            Clause::Returning => "RETURNING",
            Clause::Check => "check constraints",
            Clause::Default => "DEFAULT expressions",
            Clause::MergeWhen => "MERGE WHEN conditions",
            Clause::Generated => "column generation expressions",
            Clause::IndexKey => "index expressions",
            Clause::IndexPredicate => "index predicates",
            Clause::TriggerWhen => "trigger WHEN conditions",
            Clause::Policy => "policy expressions",
            Clause::Transform => "transform expressions",
            Clause::PartitionKey => "partition key expressions",
            Clause::PartitionBound => "partition bound",
            Clause::CallArguments => "CALL arguments",
            Clause::SystemTime => "AS OF SYSTEM TIME",
        }
    }

    /// If the clause may not contain subqueries, its name in that error.
    pub fn without_subqueries(self) -> Option<&'static str> {
        Some(match self {
            Clause::Check => "check constraint",
            Clause::Default => "DEFAULT expression",
            Clause::Generated => "column generation expression",
            Clause::IndexKey => "index expression",
            Clause::IndexPredicate => "index predicate",
            Clause::TriggerWhen => "trigger WHEN condition",
            Clause::Transform => "transform expression",
            Clause::PartitionKey => "partition key expression",
            Clause::PartitionBound => "partition bound",
            Clause::CallArguments => "CALL argument",
            Clause::SystemTime => "AS OF SYSTEM TIME",
            _ => return None,
        })
    }

    /// If the clause may not contain column references, its name in that error.
    pub fn without_columns(self) -> Option<&'static str> {
        match self {
            Clause::Default => Some("DEFAULT expression"),
            Clause::PartitionBound => Some("partition bound expression"),
            _ => None,
        }
    }
}
