//! Nondeterministic automata for a pattern's subexpressions, which can be run in both directions.

use std::rc::Rc;
use std::sync::Arc;

use regex_automata::meta;
use regex_syntax::hir::{Class, Hir, Look, Repetition};

use super::classes::CharSet;
use super::parse::{Bounds, Constraint, Node};
use super::reason::{DEPTH_MAX, Reason, TOO_COMPLEX};

const EDGES_MAX: usize = 200_000;

pub(super) type State = usize;

/// The automaton of one subexpression. It shares no state with another fragment.
#[derive(Clone, Copy)]
pub(super) struct Fragment {
    pub entry: State,
    pub exit: State,
}

#[derive(Clone)]
pub(super) enum Label {
    Empty,
    Constraint(Constraint),
    Set(Arc<CharSet>),
}

#[derive(Default)]
pub(super) struct Automaton {
    /// By state, the edges that leave it and their targets.
    pub forward: Vec<Vec<(Label, State)>>,
    /// By state, the edges that enter it and their sources.
    pub backward: Vec<Vec<(Label, State)>>,
    pub edges: usize,
    pub fragments: usize,
}

pub(super) struct Builder<'a> {
    automaton: Automaton,
    groups: &'a [Rc<Node>],
    depth: usize,
    in_back_reference: bool,
}

impl<'a> Builder<'a> {
    pub fn new(groups: &'a [Rc<Node>]) -> Builder<'a> {
        Builder { automaton: Automaton::default(), groups, depth: 0, in_back_reference: false }
    }

    pub fn finish(self) -> Automaton {
        self.automaton
    }

    pub fn fragment(&mut self, node: &Node) -> Result<Fragment, Reason> {
        self.fragment_of(|builder, entry, exit| builder.connect(node, entry, exit))
    }

    pub fn sequence_fragment(&mut self, items: &[Node]) -> Result<Fragment, Reason> {
        self.fragment_of(|builder, entry, exit| builder.sequence(items, entry, exit))
    }

    pub fn repeat_fragment(&mut self, atom: &Node, bounds: Bounds) -> Result<Fragment, Reason> {
        self.fragment_of(|builder, entry, exit| builder.repeat(atom, bounds, entry, exit))
    }

    fn fragment_of(
        &mut self,
        connect: impl FnOnce(&mut Self, State, State) -> Result<(), Reason>,
    ) -> Result<Fragment, Reason> {
        let (entry, exit) = (self.state(), self.state());
        connect(self, entry, exit)?;
        self.automaton.fragments += 1;
        Ok(Fragment { entry, exit })
    }

    fn state(&mut self) -> State {
        self.automaton.forward.push(Vec::new());
        self.automaton.backward.push(Vec::new());
        self.automaton.forward.len() - 1
    }

    fn edge(&mut self, label: Label, from: State, to: State) -> Result<(), Reason> {
        interrupt::checkpoint();
        self.automaton.forward[from].push((label.clone(), to));
        self.automaton.backward[to].push((label, from));
        self.automaton.edges += 1;
        if self.automaton.edges > EDGES_MAX { Err(TOO_COMPLEX) } else { Ok(()) }
    }

    /// Adds paths from `from` to `to` for the texts that `node` matches. No edge enters `from` or leaves `to`.
    fn connect(&mut self, node: &Node, from: State, to: State) -> Result<(), Reason> {
        // A group is up to four levels of the tree. Only a chain of back references can be deeper than the parser allows.
        if self.depth > 4 * (DEPTH_MAX + 1) {
            return Err(TOO_COMPLEX);
        }
        self.depth += 1;
        match node {
            Node::Set(set) => self.edge(Label::Set(set.clone()), from, to)?,
            Node::Constraint(_) if self.in_back_reference => self.edge(Label::Empty, from, to)?,
            Node::Constraint(constraint) => self.edge(Label::Constraint(*constraint), from, to)?,
            // The automaton accepts whatever the group could match anywhere; the matcher compares the texts.
            Node::BackReference(group) => {
                let (groups, outer) = (self.groups, std::mem::replace(&mut self.in_back_reference, true));
                self.connect(&groups[group - 1], from, to)?;
                self.in_back_reference = outer;
            }
            Node::Capture(_, body) => self.connect(body, from, to)?,
            Node::Repeat { atom, bounds, .. } => self.repeat(atom, *bounds, from, to)?,
            Node::Sequence(items) => self.sequence(items, from, to)?,
            Node::Alternatives(branches) => branches.iter().try_for_each(|branch| self.connect(branch, from, to))?,
        }
        self.depth -= 1;
        Ok(())
    }

    /// Connects `from` to a new state, which is returned.
    fn append(&mut self, node: &Node, from: State) -> Result<State, Reason> {
        let to = self.state();
        self.connect(node, from, to).map(|()| to)
    }

    fn sequence(&mut self, items: &[Node], mut from: State, to: State) -> Result<(), Reason> {
        let Some((last, others)) = items.split_last() else { return self.edge(Label::Empty, from, to) };
        for item in others {
            from = self.append(item, from)?;
        }
        self.connect(last, from, to)
    }

    fn repeat(&mut self, atom: &Node, bounds: Bounds, mut from: State, to: State) -> Result<(), Reason> {
        let copies = bounds.max.unwrap_or(bounds.min.max(1));
        for copy in 0..copies {
            if copy >= bounds.min {
                self.edge(Label::Empty, from, to)?;
            }
            if bounds.max.is_none() && copy + 1 == copies {
                let loop_start = self.state();
                self.edge(Label::Empty, from, loop_start)?;
                from = self.append(atom, loop_start)?;
                self.edge(Label::Empty, from, loop_start)?;
            } else {
                from = self.append(atom, from)?;
            }
        }
        self.edge(Label::Empty, from, to)
    }
}

/// A fast searcher for the same set of texts, unless the pattern has back references, lookarounds or word constraints.
pub(super) fn searcher(root: &Node) -> Option<meta::Regex> {
    meta::Builder::new().build_from_hir(&to_hir(root)?).ok()
}

fn to_hir(node: &Node) -> Option<Hir> {
    interrupt::checkpoint();
    let all = |nodes: &[Node]| nodes.iter().map(to_hir).collect::<Option<Vec<Hir>>>();
    Some(match node {
        Node::Set(set) => Hir::class(Class::Unicode((**set).clone())),
        Node::Constraint(Constraint::TextStart) => Hir::look(Look::Start),
        Node::Constraint(Constraint::TextEnd) => Hir::look(Look::End),
        Node::Constraint(Constraint::LineStart) => Hir::look(Look::StartLF),
        Node::Constraint(Constraint::LineEnd) => Hir::look(Look::EndLF),
        Node::Constraint(_) | Node::BackReference(_) => return None,
        Node::Capture(_, body) => to_hir(body)?,
        Node::Repeat { atom, bounds, .. } => Hir::repetition(Repetition {
            min: bounds.min,
            max: bounds.max,
            greedy: false,
            sub: Box::new(to_hir(atom)?),
        }),
        Node::Sequence(items) => Hir::concat(all(items)?),
        Node::Alternatives(branches) => Hir::alternation(all(branches)?),
    })
}
