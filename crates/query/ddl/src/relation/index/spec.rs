//! An index as a statement describes it, whether by CREATE INDEX or by a constraint.

use syntax::ast::{
    ColumnConstraint, ColumnConstraintKind, CreateIndex, Deferral, Direction, IndexElement, IndexExpr, Name,
    OperatorName, Setting, SourceExpr, TableConstraint, TableConstraintKind,
};

pub struct IndexSpec<'a> {
    pub name: Option<&'a Name>,
    pub purpose: Purpose<'a>,
    pub method: Option<&'a Name>,
    pub keys: Vec<IndexElement>,
    pub include: &'a [Name],
    pub predicate: Option<&'a SourceExpr>,
    pub nulls_not_distinct: bool,
    pub without_overlaps: bool,
    pub options: &'a [Setting],
    pub tablespace: Option<&'a Name>,
    pub deferral: Deferral,
}

#[derive(PartialEq)]
pub enum Purpose<'a> {
    Index {
        unique: bool,
    },
    PrimaryKey,
    UniqueConstraint,
    /// With one operator for each key.
    Exclusion(Vec<&'a OperatorName>),
}

impl<'a> IndexSpec<'a> {
    pub fn of_statement(create: &'a CreateIndex) -> IndexSpec<'a> {
        IndexSpec {
            name: create.name.as_ref(),
            purpose: Purpose::Index { unique: create.unique },
            method: create.method.as_ref(),
            keys: create.columns.clone(),
            include: &create.include,
            predicate: create.filter.as_ref(),
            nulls_not_distinct: create.nulls_not_distinct,
            options: &create.options,
            tablespace: create.tablespace.as_ref(),
            deferral: Deferral::default(),
            without_overlaps: false,
        }
    }

    /// The PRIMARY KEY and UNIQUE constraints among those of a column.
    pub fn of_column(column: &Name, constraints: &'a [ColumnConstraint]) -> Vec<IndexSpec<'a>> {
        let spec = |constraint: &'a ColumnConstraint| {
            let (purpose, nulls_not_distinct, options) = match &constraint.kind {
                ColumnConstraintKind::PrimaryKey { options } => (Purpose::PrimaryKey, false, options),
                ColumnConstraintKind::Unique { nulls_not_distinct, options } => {
                    (Purpose::UniqueConstraint, *nulls_not_distinct, options)
                }
                _ => return None,
            };
            let (name, tablespace, deferral) =
                (constraint.name.as_ref(), constraint.tablespace.as_ref(), constraint.deferral);
            let key = IndexSpec::key(purpose, std::slice::from_ref(column), &[], options);
            Some(IndexSpec { name, tablespace, deferral, nulls_not_distinct, ..key })
        };
        constraints.iter().filter_map(spec).collect()
    }

    /// `None` for a constraint that needs no new index.
    pub fn of_constraint(constraint: &'a TableConstraint) -> Option<IndexSpec<'a>> {
        let spec = match &constraint.kind {
            TableConstraintKind::PrimaryKey { columns, include, options } => {
                IndexSpec::key(Purpose::PrimaryKey, columns, include, options)
            }
            TableConstraintKind::Unique { columns, include, nulls_not_distinct, options } => IndexSpec {
                nulls_not_distinct: *nulls_not_distinct,
                ..IndexSpec::key(Purpose::UniqueConstraint, columns, include, options)
            },
            TableConstraintKind::Exclude(exclusion) => {
                let (keys, operators) =
                    exclusion.elements.iter().map(|(key, operator)| (key.clone(), operator)).unzip();
                let (method, predicate) = (exclusion.method.as_ref(), exclusion.filter.as_ref());
                let key = IndexSpec::key(Purpose::Exclusion(operators), &[], &exclusion.include, &exclusion.options);
                IndexSpec { method, keys, predicate, ..key }
            }
            _ => return None,
        };
        let (name, tablespace, deferral) =
            (constraint.name.as_ref(), constraint.tablespace.as_ref(), constraint.deferral);
        Some(IndexSpec { name, tablespace, deferral, without_overlaps: constraint.without_overlaps, ..spec })
    }

    fn key(purpose: Purpose<'a>, columns: &[Name], include: &'a [Name], options: &'a [Setting]) -> IndexSpec<'a> {
        let element = |column: &Name| IndexElement {
            expr: IndexExpr::Column(column.clone()),
            collation: None,
            operator_class: None,
            operator_class_options: Vec::new(),
            direction: Direction::Default,
            nulls_first: None,
            at: column.at,
        };
        IndexSpec {
            name: None,
            purpose,
            method: None,
            keys: columns.iter().map(element).collect(),
            include,
            predicate: None,
            nulls_not_distinct: false,
            options,
            tablespace: None,
            deferral: Deferral::default(),
            without_overlaps: false,
        }
    }

    pub fn is_key_constraint(&self) -> bool {
        matches!(self.purpose, Purpose::PrimaryKey | Purpose::UniqueConstraint)
    }

    pub fn key_columns(&self) -> impl Iterator<Item = &Name> {
        self.keys.iter().filter_map(|key| match &key.expr {
            IndexExpr::Column(name) => Some(name),
            IndexExpr::Expr(_) => None,
        })
    }
}

/// The indexes of one definition, primary key first. As in PostgreSQL, a UNIQUE that repeats an earlier key
/// (`a int PRIMARY KEY UNIQUE`) is dropped, and gives that key its name if it has none.
pub fn distinct(mut specs: Vec<IndexSpec<'_>>) -> Vec<IndexSpec<'_>> {
    specs.sort_by_key(|spec| spec.purpose != Purpose::PrimaryKey);
    let mut kept: Vec<IndexSpec<'_>> = Vec::new();
    for spec in specs {
        let repeated = kept.iter_mut().find(|key| {
            spec.purpose == Purpose::UniqueConstraint
                && key.is_key_constraint()
                && key.without_overlaps == spec.without_overlaps
                && key.key_columns().eq(spec.key_columns())
                && (key.include, key.nulls_not_distinct, key.deferral)
                    == (spec.include, spec.nulls_not_distinct, spec.deferral)
        });
        match repeated {
            Some(key) => key.name = key.name.or(spec.name),
            None => kept.push(spec),
        }
    }
    kept
}
