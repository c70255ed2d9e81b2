//! Looks for everything that can fail without an error at any client.
//!
//! Every node checks the whole cluster, so any node can be asked or scraped. The health sentence, the exit code of
//! `cairn status`, `cairn_health_problems` and the event log all come from the one list of [`Checks::problems`].
//!
//! The alerts test only `cairn_health_problems`, so they cannot disagree with `cairn status`.

pub mod machines;
mod transitions;

use std::sync::Arc;
use std::time::Duration;

use background::health::{BackgroundHealth, Check, Problem, background_health};
use env::sync::Mutex;
use futures::future::join;
use keyspace::{NodeId, Timestamp};
use maintenance::history::{History, name_holders};
use monitor::proto::EventKind;
use placement::Peers;
use rpc::retention::Retention;
use timeline::Collector;

use self::transitions::Conditions;

const INTERVAL: Duration = Duration::from_secs(10);
/// After so many rounds in a row that could not read the jobs, that is a problem itself.
const FAILED_ROUNDS_MAX: u32 = 3;

pub struct Checks {
    history: History,
    peers: Peers,
    timeline: Arc<Collector>,
    findings: Mutex<Findings>,
}

/// The results of the checks that need a quorum. They stay as they are while there is none.
#[derive(Clone, Default)]
pub struct Findings {
    pub background: BackgroundHealth,
    /// The age of the oldest GC threshold.
    pub history_age: Duration,
    /// False until the first round has succeeded.
    pub is_known: bool,
    held_history: Option<Problem>,
    /// The time in the oracle's timestamps minus this node's wall clock.
    oracle_offset_ms: i64,
    failed_rounds: u32,
}

impl Checks {
    pub fn new(history: History, peers: Peers, timeline: Arc<Collector>) -> Checks {
        Checks { history, peers, timeline, findings: Mutex::default() }
    }

    /// Runs until it is dropped. Only the leader of the system range records events, so that each is in the log once.
    pub async fn run(&self) {
        let History { env, sql, contact, .. } = &self.history;
        let (mut before, mut version) = (Conditions::new(), contact.version());
        loop {
            env.sleep(INTERVAL).await;
            self.timeline.collect_resources().await;
            if !self.refresh(INTERVAL / 2).await && !contact.is_overdue(env) {
                self.findings.lock().failed_rounds += 1;
            }
            let (now, new_version) = (self.conditions(), contact.version());
            if self.history.leads_system_range() {
                transitions::record(&sql.monitor.events, &before, &now);
                if new_version > version {
                    sql.monitor.events.record(
                        EventKind::Node,
                        false,
                        &format!("The cluster version is now {new_version}."),
                    );
                }
            }
            (before, version) = (now, new_version);
        }
    }

    /// Runs all checks. Returns false if those that need a quorum have not finished within `limit`.
    pub async fn refresh(&self, limit: Duration) -> bool {
        let env = &self.history.env;
        let probing = self.timeline.probe(env.knobs().node_heartbeat);
        let ((), found) = join(probing, env.timeout(limit, Box::pin(self.find()))).await;
        let Some(found) = found.flatten() else { return false };
        *self.findings.lock() = found;
        true
    }

    async fn find(&self) -> Option<Findings> {
        let (History { env, sql, .. }, previous) = (&self.history, self.findings());
        let sent_ms = env.wall_ms();
        // A job or slot exists before its protection, so the protections are listed first.
        let retention = self.history.retention().await.ok()?;
        let oracle_ms = Timestamp(retention.now).unix_ms();
        // The timestamp was issued at some moment during the request.
        let oracle_offset_ms = oracle_ms.wrapping_sub(oracle_ms.max(sent_ms).min(env.wall_ms())).cast_signed();
        let background = background_health(sql, &previous.background).await;
        let background = background.inspect_err(|error| tracing::debug!(%error, "could not check the jobs")).ok()?;
        let age_ms = match retention.common_threshold().unix_ms() {
            0 => 0,
            threshold_ms => oracle_ms.saturating_sub(threshold_ms),
        };
        Some(Findings {
            held_history: held_history(retention, sql.settings.history_retention(), &background),
            history_age: Duration::from_millis(age_ms),
            oracle_offset_ms,
            background,
            is_known: true,
            failed_rounds: 0,
        })
    }

    pub fn findings(&self) -> Findings {
        self.findings.lock().clone()
    }

    /// The most urgent come first. It sends no message.
    pub fn problems(&self) -> Vec<Problem> {
        let Findings { background, held_history, oracle_offset_ms, failed_rounds, .. } = self.findings();
        let (mut problems, mut probes) = (background.problems, self.timeline.probes());
        let (live, low) = (self.timeline.live_nodes(), self.history.contact.low_disks());
        probes.retain(|node, _| live.contains(node));
        problems
            .extend(held_history.into_iter().chain(machines::full_disks(&low)).chain(machines::wrong_clocks(&probes)));
        problems.extend(machines::wrong_oracle(oracle_offset_ms, &probes));
        problems.extend(probes.iter().filter_map(|(node, probe)| machines::lagging_node(*node, probe)));
        probes.retain(|node, _| low.iter().all(|(full, _)| full != node));
        problems.extend(probes.iter().filter_map(|(node, probe)| machines::filling_disk(*node, probe)));
        problems.extend(self.history.contact.slow_nodes(self.history.env.now()).into_iter().map(machines::slow_node));
        if failed_rounds >= FAILED_ROUNDS_MAX {
            let text = "The jobs and replication slots cannot be checked.".to_owned();
            problems.push(Problem { check: Check::Job, subject: String::new(), text });
        }
        problems.sort();
        problems
    }

    /// The live nodes that have used all their cores for a minute. That is no failure, so it is not among the problems.
    pub fn saturated_nodes(&self) -> Vec<NodeId> {
        let recent = self.timeline.resources(
            self.history.env.wall_ms().saturating_sub(machines::SATURATION_MS + 2 * INTERVAL.as_millis() as u64),
        );
        self.timeline
            .live_nodes()
            .into_iter()
            .filter(|node| recent.get(node).is_some_and(|it| machines::is_saturated(it)))
            .collect()
    }

    fn conditions(&self) -> Conditions {
        let dead = self.peers.list().into_iter().filter(|info| !info.responds(self.history.env.knobs().node_expiry));
        let dead = dead.map(|info| (info.node.to_string(), format!("Node {} does not respond.", info.node)));
        let problems = self.problems().into_iter();
        problems.map(|it| (format!("{} {}", it.check.name(), it.subject), it.text)).chain(dead).collect()
    }
}

/// Reports the holders that keep history for much longer than `configured`, except for those that are meant to.
fn held_history(mut retention: Retention, configured: Duration, background: &BackgroundHealth) -> Option<Problem> {
    let tolerated = configured + (5 * configured).clamp(Duration::from_secs(30), Duration::from_secs(3600));
    retention
        .holds
        .retain(|it| !jobs::is_lasting_protection(&it.owner) && !background.sound_owners.contains(&it.owner));
    let text = name_holders(&retention, retention.before_now(tolerated))?;
    Some(Problem { check: Check::History, subject: String::new(), text })
}
