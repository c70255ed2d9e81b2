//! A tree of joins as a graph: which sets of relations may be joined, by which conditions, and into how many rows.
//!
//! # Outer, semi and anti joins
//!
//! The right side of such a join is one *dependent* relation, even if it has joins of its own. The conflict rules of
//! Moerkotte, Fender and Eich ("On the correct and complete enumeration of the core search space", 2013) then come down to
//! one, since inner, left, semi and anti joins all commute on their left input: a dependent relation is joined by itself,
//! to any set that has the relations which its condition reads. Where reassociating into the right side would help, a path
//! with parameters does the same work.
//!
//! # Lateral items
//!
//! A lateral item is a dependent relation too, which also needs the relations that its arguments read. The conditions of an
//! inner one are ordinary predicates, so its result can be the key by which another relation is searched.
//!
//! # Classes
//!
//! Equalities of inner joins form classes of equal columns. Any join of two sets with members of a class tests one
//! equality, so that all members within a set are equal. `a = b AND b = c` can thus join `a` with `c`, and an `a = c`
//! beside them is neither tested nor counted again.

use functions::Expr;
use smallvec::SmallVec;
use types::{FunctionId, SqlType};

use super::parameters::parameterise;
use super::relation_set::RelationSet;
use crate::optimise::logical::ColumnSet;
use crate::plan::{JoinKey, JoinKind};

/// Keeps the products of many estimates finite.
pub const ROWS_MAX: f64 = 1e30;

#[derive(Default)]
pub struct JoinGraph {
    /// In the order of the query, which is a legal order of joining.
    pub relations: Vec<Relation>,
    pub predicates: Vec<Predicate>,
    pub classes: Vec<Class>,
    /// For two relations that share several classes: how many more pairs match than if these were independent. Descending.
    pub correlations: Vec<(RelationSet, f64)>,
    /// The relations whose order is observable: lateral items, and the first relation if all others are dependent.
    pub ordered: RelationSet,
}

pub struct Relation {
    pub rows: f64,
    pub columns: ColumnSet,
    pub dependency: Option<Dependency>,
    /// The conditions of inner joins that need it.
    pub terms: Vec<Term>,
    pub neighbours: RelationSet,
}

/// How a lateral item, or the right side of an outer, semi or anti join, is joined.
pub struct Dependency {
    pub kind: JoinKind,
    /// The relations that must be on the left side.
    pub needs: RelationSet,
    pub terms: Terms,
    /// Only a lateral item has any: its parameter slots, with their values over the left row.
    pub bindings: Vec<(usize, Expr)>,
    /// For each left row: the right rows that match it, and the rows that the join returns.
    pub matches: f64,
    pub growth: f64,
}

/// A condition that is no part of a class.
pub struct Predicate {
    pub condition: Expr,
    pub needs: RelationSet,
    /// Predicates with equal needs are estimated together, and the first has the result.
    pub selectivity: f64,
    /// The condition as a hash key, with the relations that its left and its right side read.
    pub key: Option<(JoinKey, RelationSet, RelationSet)>,
    /// Of that key alone.
    pub key_selectivity: f64,
}

pub struct Class {
    /// At most one for each relation. Those with fewer different values come first.
    pub members: Vec<Member>,
    pub relations: RelationSet,
    pub equals: FunctionId,
    pub parameter: usize,
}

pub struct Member {
    pub relation: usize,
    pub expr: Expr,
    /// Of its equality with each earlier member, or with the first few of them.
    pub selectivities: Vec<f64>,
}

/// One condition of a join.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Term {
    Class(usize),
    Predicate(usize),
}

pub type Terms = SmallVec<[Term; 4]>;

/// A legal join of two sets. A dependent relation is on the right.
pub struct Link {
    pub kind: JoinKind,
    pub left: RelationSet,
    pub right: RelationSet,
    pub terms: Terms,
    /// Conditions of inner joins that read the result of this outer join, and are tested above it.
    pub filters: Terms,
}

impl JoinGraph {
    pub fn all(&self) -> RelationSet {
        (0..self.relations.len()).collect()
    }

    pub fn is_full_join(&self) -> bool {
        self.relations.last().and_then(|last| last.dependency.as_ref()).is_some_and(|it| it.kind == JoinKind::Full)
    }

    pub fn dependency(&self, set: RelationSet) -> Option<&Dependency> {
        self.relations[set.single()?].dependency.as_ref()
    }

    /// `None` if joining the two sets would change the result.
    pub fn link(&self, a: RelationSet, b: RelationSet) -> Option<Link> {
        let (left, right, dependency) = match (self.dependency(a), self.dependency(b)) {
            (Some(_), Some(_)) => return None,
            (Some(dependency), None) => (b, a, dependency),
            (None, Some(dependency)) => (a, b, dependency),
            (None, None) => {
                let terms = self.terms_between(a, b);
                return Some(Link { kind: JoinKind::Inner, left: a, right: b, terms, filters: Terms::new() });
            }
        };
        dependency.needs.is_within(left).then(|| Link {
            kind: dependency.kind,
            left,
            right,
            terms: dependency.terms.clone(),
            filters: self.terms_between(a, b),
        })
    }

    fn terms_between(&self, a: RelationSet, b: RelationSet) -> Terms {
        let (smaller, larger) = if a.len() < b.len() { (a, b) } else { (b, a) };
        let connects = |term: &Term| match *term {
            Term::Class(class) => self.classes[class].relations.overlaps(larger),
            Term::Predicate(number) => {
                let needs = self.predicates[number].needs;
                needs.overlaps(larger) && needs.is_within(a | b)
            }
        };
        let mut terms: Terms =
            smaller.iter().flat_map(|relation| &self.relations[relation].terms).copied().filter(connects).collect();
        terms.sort_unstable();
        terms.dedup();
        terms
    }

    /// The rows of a join whose sides have so many. At least one is assumed, so that the joins above still have a price.
    pub fn rows(&self, link: &Link, left: f64, right: f64) -> f64 {
        let selectivity = |terms: &Terms| terms.iter().map(|term| self.selectivity(*term, link)).product::<f64>();
        let rows = match self.dependency(link.right) {
            Some(dependency) if link.kind == JoinKind::Full => (left * dependency.growth).max(right),
            Some(dependency) => left * dependency.growth * selectivity(&link.filters),
            None => {
                let crosses = |pair: RelationSet| pair.overlaps(link.left) && pair.overlaps(link.right);
                let correlation = self.correlations.iter().find(|(pair, _)| crosses(*pair)).map_or(1.0, |it| it.1);
                left * right * (selectivity(&link.terms) * correlation).min(1.0)
            }
        };
        rows.clamp(1.0, ROWS_MAX)
    }

    /// The rows of all relations together.
    pub fn total_rows(&self) -> f64 {
        let (mut joined, mut rows) = (RelationSet::of(0), self.relations[0].rows);
        for (number, relation) in self.relations.iter().enumerate().skip(1) {
            let link = self.link(joined, RelationSet::of(number)).expect("the order of the query is legal");
            (joined, rows) = (joined | link.right, self.rows(&link, rows, relation.rows));
        }
        rows
    }

    fn selectivity(&self, term: Term, link: &Link) -> f64 {
        match term {
            Term::Predicate(number) => self.predicates[number].selectivity,
            Term::Class(class) => {
                let class = &self.classes[class];
                let (a, b) = (class.position_in(link.left), class.position_in(link.right));
                let known = &class.members[a.max(b)].selectivities;
                known[a.min(b).min(known.len() - 1)]
            }
        }
    }

    /// The fraction of all pairs of rows that have equal hash keys. `None` unless the join has both keys and other conditions.
    pub fn tested_share(&self, link: &Link) -> Option<f64> {
        let keys = link.terms.iter().filter(|term| self.key(**term, link.left, link.right).is_some());
        let selectivity = |term: &Term| match *term {
            Term::Predicate(number) => self.predicates[number].key_selectivity,
            Term::Class(_) => self.selectivity(*term, link),
        };
        let has_both = link.terms.len() > 1 && (1..link.terms.len()).contains(&keys.clone().count());
        has_both.then(|| keys.map(selectivity).product::<f64>())
    }

    /// The expressions over `left` and over `right` that a term equates, if rows can be hashed by them.
    pub fn key(&self, term: Term, left: RelationSet, right: RelationSet) -> Option<(&Expr, &Expr)> {
        match term {
            Term::Class(class) => Some((self.classes[class].member_in(left), self.classes[class].member_in(right))),
            Term::Predicate(number) => match self.predicates[number].key.as_ref()? {
                (key, a, b) if a.is_within(left) && b.is_within(right) => Some((&key.left, &key.right)),
                (key, a, b) if b.is_within(left) && a.is_within(right) => Some((&key.right, &key.left)),
                _ => None,
            },
        }
    }

    pub fn condition(&self, term: Term, left: RelationSet, right: RelationSet) -> Expr {
        match term {
            Term::Predicate(number) => self.predicates[number].condition.clone(),
            Term::Class(class) => {
                let class = &self.classes[class];
                class.equality(class.member_in(left).clone(), class.member_in(right).clone())
            }
        }
    }

    /// The terms as conditions on the relation `inner`, and the value of each of their parameters over `outer`.
    pub fn parameterised(&self, terms: &[Term], outer: RelationSet, inner: usize) -> (Vec<Expr>, Vec<(usize, Expr)>) {
        let mut bindings = Vec::new();
        let is_outer = |id| !self.relations[inner].columns.contains(id);
        let condition = |term: &Term| match *term {
            Term::Predicate(number) => parameterise(&self.predicates[number].condition, is_outer, &mut bindings),
            Term::Class(class) => {
                let class = &self.classes[class];
                let own = class.member_in(RelationSet::of(inner));
                bindings.push((class.parameter, class.member_in(outer).clone()));
                class.equality(
                    own.clone(),
                    Expr::Param { index: class.parameter, ty: SqlType { typmod: -1, ..own.ty() } },
                )
            }
        };
        let conditions = terms.iter().map(condition).collect();
        (conditions, bindings)
    }

    /// An expression over one relation that equals `expr` in every row of the result.
    pub fn equal_in(&self, expr: &Expr, relation: usize) -> Option<&Expr> {
        let mut classes = self.classes.iter().filter(|class| class.relations.contains(relation));
        let class = classes.find(|class| class.members.iter().any(|member| member.expr.same_as(expr)))?;
        Some(class.member_in(RelationSet::of(relation)))
    }
}

impl Class {
    pub fn member_in(&self, set: RelationSet) -> &Expr {
        &self.members[self.position_in(set)].expr
    }

    fn position_in(&self, set: RelationSet) -> usize {
        self.members.iter().position(|member| set.contains(member.relation)).expect("the set has a member of the class")
    }

    fn equality(&self, left: Expr, right: Expr) -> Expr {
        Expr::Call { function: self.equals, args: vec![left, right], ty: SqlType::BOOL }
    }
}
