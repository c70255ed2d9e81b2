//! Faults that give ranges interleaved spans, and move spans between busy ranges.

use std::collections::BTreeSet;
use std::time::Duration;

use env::probe;
use keyspace::{Key, Span, SpanSet, system_span};
use node::Node;

use super::Saboteur;
use crate::{LinkFaults, Random};

/// No further attempt begins after this time, because each is slow while a node is down.
const ATTEMPTS_TIME: Duration = Duration::from_secs(10);

impl Saboteur {
    pub(super) async fn split_off(&self, node: usize, random: &mut Random) {
        let until = self.delay_messages(random);
        for _ in 0..random.between(1, 4) {
            let Some((node, running)) = self.coordinator(node).filter(|_| self.world.elapsed() < until) else { break };
            let (client, spans) = (running.txn().clone(), draw_spans(&self.bounds(&running), 4, random));
            let split = async move {
                if client.split_off(spans.clone()).await.is_ok()
                    && client.cached_spans(spans.start()).is_some_and(|range| range.len() > 1)
                {
                    probe!("interleaved_spans_split_off");
                }
            };
            let _the_node_may_stop = self.cluster.run_on(node, split).await;
            self.last(random, 0, 300).await;
        }
        self.cluster.network().set_faults(LinkFaults::default());
    }

    pub(super) async fn move_spans(&self, node: usize, random: &mut Random) {
        let until = self.delay_messages(random);
        for _ in 0..random.between(2, 6) {
            let Some((node, running)) = self.coordinator(node).filter(|_| self.world.elapsed() < until) else { break };
            let bounds = self.bounds(&running);
            let spans = draw_spans(&bounds, 2, random);
            let Some(to) = random.pick(&bounds).filter(|to| !spans.is_empty() && !spans.contains(to)).cloned() else {
                continue;
            };
            let moving = async move {
                let is_apart = running.txn().describe(&to).await.is_ok_and(|range| !range.spans.contains_set(&spans));
                if is_apart && running.move_spans(spans, to).await.is_ok() {
                    probe!("spans_moved_between_busy_ranges");
                }
            };
            let _the_node_may_stop = self.cluster.run_on(node, moving).await;
            self.last(random, 0, 300).await;
        }
        self.cluster.network().set_faults(LinkFaults::default());
    }

    /// Often keeps the replicas from applying a change at the same time. Returns the time of the last attempt.
    fn delay_messages(&self, random: &mut Random) -> Duration {
        if random.chance(0.5) {
            let delay_max = Duration::from_millis(random.between(20, 200));
            self.cluster.network().set_faults(LinkFaults { delay_max, ..LinkFaults::default() });
        }
        self.world.elapsed() + ATTEMPTS_TIME
    }

    /// The first node from `first` on that serves clients.
    fn coordinator(&self, first: usize) -> Option<(usize, Node)> {
        let nodes = (first..self.cluster.len()).chain(0..first);
        let mut running = nodes.filter_map(|node| Some((node, self.cluster.node(node)?)));
        running.find(|(node, _)| self.cluster.gateways().get(*node).is_some())
    }

    /// The keys at which spans may begin, in order. Those of existing spans add the tables that were split through SQL.
    fn bounds(&self, running: &Node) -> Vec<Key> {
        let statuses = running.store().statuses();
        let existing = statuses.iter().flat_map(|status| &status.descriptor.spans).map(|span| &span.start);
        let bounds: BTreeSet<&Key> = self.split_keys.iter().chain(existing).collect();
        bounds.into_iter().filter(|key| !system_span().contains(key)).cloned().collect()
    }
}

/// Up to `count_max` spans that are close to each other, so that one transaction often has keys in them and between them.
fn draw_spans(bounds: &[Key], count_max: u64, random: &mut Random) -> SpanSet {
    let first = random.below(bounds.len().max(1) as u64) as usize;
    let (step, count) = (random.between(1, 4) as usize, random.between(1, count_max) as usize);
    let chosen: Vec<&Key> = bounds.iter().skip(first).step_by(step).take(2 * count).collect();
    chosen.windows(2).step_by(2).map(|pair| Span::new(pair[0].clone(), pair[1].clone())).collect()
}
