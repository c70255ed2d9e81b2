//! Owning references to the parts of a shared plan.

use std::ops::Deref;
use std::sync::Arc;

use planner::plan::Plan;
use yoke::Yoke;
use yoke::erased::ErasedArcCart;

/// A reference to a part of a plan that keeps the whole plan alive. Operators hold these, so an operator tree is
/// `'static` although opening it copies nothing of a cached plan.
pub struct PlanRef<T: ?Sized + 'static = Plan>(Yoke<&'static T, ErasedArcCart>);

impl<T: Send + Sync> PlanRef<T> {
    pub fn new(value: T) -> PlanRef<T> {
        PlanRef::within(Arc::new(value), |value| value)
    }
}

impl<T: ?Sized> PlanRef<T> {
    /// Refers to a part of `owner`, such as the plan of a cached statement.
    pub fn within<O: Send + Sync + 'static>(owner: Arc<O>, part: impl FnOnce(&O) -> &T) -> PlanRef<T> {
        PlanRef(Yoke::<&'static T, Arc<O>>::attach_to_cart(owner, |owner| part(owner)).erase_arc_cart())
    }

    pub fn map<U: ?Sized>(&self, part: impl FnOnce(&T) -> &U) -> PlanRef<U> {
        PlanRef(self.0.map_project_cloned::<&'static U, _>(|whole, _| part(*whole)))
    }

    /// Like [`PlanRef::map`], for an optional part.
    pub fn try_map<U: ?Sized>(&self, part: impl FnOnce(&T) -> Option<&U>) -> Option<PlanRef<U>> {
        self.0.try_map_project_cloned::<&'static U, _, ()>(|whole, _| part(*whole).ok_or(())).ok().map(PlanRef)
    }
}

impl<T> PlanRef<Option<T>> {
    pub fn transpose(&self) -> Option<PlanRef<T>> {
        self.try_map(Option::as_ref)
    }
}

impl<T> PlanRef<[T]> {
    pub fn each(&self) -> impl Iterator<Item = PlanRef<T>> {
        (0..self.len()).map(|index| self.map(|list| &list[index]))
    }
}

impl PlanRef {
    /// The node's input number `index`, in the order of `Node::inputs`.
    pub fn input(&self, index: usize) -> PlanRef {
        self.map(|plan| plan.node.input_list()[index])
    }
}

impl<T: ?Sized> Clone for PlanRef<T> {
    fn clone(&self) -> PlanRef<T> {
        self.map(|whole| whole)
    }
}

impl<T: ?Sized> Deref for PlanRef<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.get()
    }
}

/// Refers to a field of a plan's node, whose kind the caller has already matched:
/// `node_part!(plan, Node::Filter { condition, .. } => condition)`.
macro_rules! node_part {
    ($plan:expr, $pattern:pat => $part:expr) => {
        $plan.map(|plan| match &plan.node {
            $pattern => $part,
            _ => unreachable!("the plan node is not {}", stringify!($pattern)),
        })
    };
}

pub(crate) use node_part;
