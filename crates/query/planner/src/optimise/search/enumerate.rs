//! Lists the joins of a graph that need no cross product: the pairs of adjacent, connected subgraphs.
//!
//! This is DPccp (Moerkotte and Neumann, "Analysis of two existing and one new dynamic programming algorithm for the
//! generation of optimal bushy join trees without cross products", 2006). Sets are bit masks.

/// Each pair once, after all pairs that make up its sides. The first side has the lowest vertex. `None` if there are more
/// than `budget`.
pub fn connected_pairs(neighbours: &[u64], budget: usize) -> Option<Vec<(u64, u64)>> {
    let mut pairs = Vec::new();
    for vertex in (0..neighbours.len()).rev() {
        grow(neighbours, 1 << vertex, up_to(vertex), &mut |first| {
            let excluded = first | up_to(vertex);
            let adjacent = adjacent_to(neighbours, first) & !excluded;
            vertices(adjacent).try_for_each(|start| {
                grow(neighbours, 1 << start, excluded | (adjacent & up_to(start)), &mut |second| {
                    (pairs.len() < budget).then(|| pairs.push((first, second)))
                })
            })
        })?;
    }
    pairs.sort_unstable_by_key(|(first, second)| (first | second, *first));
    Some(pairs)
}

/// Visits `set` and its connected supersets that add no `excluded` vertex, until `visit` returns `None`.
fn grow(neighbours: &[u64], set: u64, excluded: u64, visit: &mut dyn FnMut(u64) -> Option<()>) -> Option<()> {
    visit(set)?;
    let adjacent = adjacent_to(neighbours, set) & !excluded;
    let mut added = adjacent;
    while added != 0 {
        grow(neighbours, set | added, excluded | adjacent, visit)?;
        added = (added - 1) & adjacent;
    }
    Some(())
}

fn adjacent_to(neighbours: &[u64], set: u64) -> u64 {
    vertices(set).fold(0, |all, vertex| all | neighbours[vertex]) & !set
}

fn up_to(vertex: usize) -> u64 {
    u64::MAX >> (63 - vertex)
}

fn vertices(set: u64) -> impl Iterator<Item = usize> {
    let rests = std::iter::successors(Some(set), |rest| Some(rest & rest.wrapping_sub(1)));
    rests.take_while(|rest| *rest != 0).map(|rest| rest.trailing_zeros() as usize)
}
