//! A spell in which all links or all disks are slow, so that clients time out and ask again. The overload must end with its cause.
//!
//! The nodes stay far apart until they have served again. With the latency of one rack, they would work off even a queue that grows
//! without end elsewhere.

use std::time::Duration;

use super::{Outage, POLL};
use crate::workload::{Bank, Shift};
use crate::{DiskDelay, LinkFaults};

/// The one-way delay before and after the spell.
const DISTANCE: Duration = Duration::from_millis(40);
/// The delay of the links grows by this much each second, so that leaders keep their quorums. An election would empty their queues.
const RAMP: Duration = Duration::from_millis(150);
/// The time in which transfers must succeed again. The locks of abandoned transactions have to expire first.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
const CLIENTS_TIMEOUT: Duration = Duration::from_secs(120);
/// The numbers of the bank's clients, which no earlier client has had.
const BANK_CLIENTS: [i64; 2] = [100, 101];

impl Outage<'_> {
    /// Half of the seeds have a spell. All nodes must be running. Returns `None` at a violation.
    pub async fn congest(&mut self, bank: &Bank) -> Option<()> {
        if self.random.chance(0.5) {
            return Some(());
        }
        let (clients, gateways) = (Shift::default(), self.cluster.gateways());
        self.delay_links(DISTANCE);
        // A node with two callers has two requests for timestamps in flight.
        for node in (0..self.cluster.len()).flat_map(|node| [node; 2]) {
            self.oracle.start_client(node, gateways, &clients);
        }
        BANK_CLIENTS.into_iter().for_each(|number| bank.start_client(number, gateways, &clients));
        let spell = Duration::from_secs(self.random.between(15, 30));
        match self.random.chance(0.5) {
            true => self.congest_links(spell).await,
            false => self.congest_disks(spell).await,
        }
        self.world.milestone("the congestion ends");
        let served = self.check_clients_are_served(bank).await;
        clients.end();
        self.cluster.network().set_faults(LinkFaults::default());
        served?;
        self.require("clients never come to an end", CLIENTS_TIMEOUT, || clients.working() == 0).await?;
        self.check_service().await
    }

    async fn congest_links(&mut self, spell: Duration) {
        let (mut delay, peak) = (DISTANCE, Duration::from_millis(self.random.between(300, 1_200)));
        self.world.milestone(format!("all links slow down to {peak:?}"));
        while delay < peak {
            delay = (delay + RAMP).min(peak);
            self.delay_links(delay);
            self.world.sleep(Duration::from_secs(1)).await;
        }
        self.world.sleep(spell).await;
        self.delay_links(DISTANCE);
    }

    async fn congest_disks(&mut self, spell: Duration) {
        // Leaders step down if a sync takes longer than an election, which is about a second.
        let longest_ms = if self.random.chance(0.7) { 1_000 } else { 4_000 };
        let max = Duration::from_millis(self.random.between(500, longest_ms));
        self.world.milestone(format!("all syncs take up to {max:?}"));
        (0..self.cluster.len()).for_each(|node| self.cluster.set_disk_delay(node, DiskDelay { min: max * 3 / 4, max }));
        self.world.sleep(spell).await;
        (0..self.cluster.len()).for_each(|node| self.cluster.set_disk_delay(node, DiskDelay::default()));
    }

    fn delay_links(&self, delay: Duration) {
        self.cluster.network().set_faults(LinkFaults { delay_min: delay, delay_max: delay, ..LinkFaults::default() });
    }

    async fn check_clients_are_served(&self, bank: &Bank) -> Option<()> {
        // Each client may have had one transfer in progress.
        let wanted = bank.acknowledged() + BANK_CLIENTS.len() as u64 + 1;
        self.require("no transfer succeeds", TRANSFER_TIMEOUT, || bank.acknowledged() >= wanted).await?;
        self.check_timestamps().await
    }

    async fn require(&self, otherwise: &str, limit: Duration, is_done: impl Fn() -> bool) -> Option<()> {
        let deadline = self.world.elapsed() + limit;
        while !is_done() {
            if self.world.elapsed() > deadline {
                let what = format!("{otherwise} after the congestion: {}", self.cluster.describe());
                self.world.violation("overload_ends", what);
                return None;
            }
            self.world.sleep(POLL).await;
        }
        Some(())
    }
}
