//! Samples this node, saves the samples, and serves them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use keyspace::NodeId;
use monitor::proto::timeline_request::Subject;
use monitor::proto::{Event, Period, ResourceSample, RoundTrip, TimelineResponse, Vitals};
use prost::Message;
use rpc::codec;
use tokio::sync::watch;
use types::Oid;

use super::archive::{Archive, Track};
use super::history::{History, MINUTE_MS, SAMPLE_MS};
use super::periods::Periods;
use super::process;
use super::resources::{Meters, Observed};
use super::traffic::Traffic;

pub struct Recorder {
    meters: Meters,
    traffic: Arc<Traffic>,
    vitals: Mutex<Vitals>,
    /// The round-trip time to each live peer. `None` for one that did not respond.
    round_trips: Mutex<BTreeMap<NodeId, Option<Duration>>>,
    /// Outside the primary region, the time up to which the node's replicas have every commit.
    complete_at: Mutex<Option<env::Mono>>,
    resources: Mutex<History<ResourceSample>>,
    periods: Mutex<Periods>,
    /// It is locked before the others.
    archive: Mutex<Archive>,
}

impl Recorder {
    /// Continues the timeline that the store has. `configured` has the build and the budgets of the node.
    pub fn open(meters: Meters, traffic: Arc<Traffic>, configured: Vitals) -> Recorder {
        let (mut archive, now_ms) = (Archive::new(meters.engine.clone()), meters.env.wall_ms());
        traffic.add_own(archive.load(Track::Traffic, |record| codec::decode_record(record).ok()));
        meters.sql.monitor.events.restore(archive.load(Track::Events, |record| Event::decode(record).ok()));
        let periods = Periods::new(archive.load(Track::Periods, |record| Period::decode(record).ok()), now_ms);
        let mut resources = History::<ResourceSample>::default();
        resources.extend(archive.load(Track::Resources, |record| ResourceSample::decode(record).ok()));
        let mut vitals = Vitals { started_ms: now_ms, ..configured };
        if meters.measures_process {
            (vitals.cores, vitals.memory_bytes) = (process::cores(), storage::memory_bytes() as u64);
        }
        Recorder {
            meters,
            traffic,
            vitals: Mutex::new(vitals),
            round_trips: Mutex::default(),
            complete_at: Mutex::default(),
            resources: Mutex::new(resources),
            periods: Mutex::new(periods),
            archive: Mutex::new(archive),
        }
    }

    pub async fn run(self: Arc<Self>, mut stopping: watch::Receiver<bool>) {
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            () = self.keep_sampling() => {}
            () = self.keep_saving() => {}
        }
    }

    async fn keep_sampling(self: &Arc<Self>) {
        let Meters { env, sql, .. } = &self.meters;
        let boundary = |wall_ms: u64| (wall_ms + SAMPLE_MS / 4) / SAMPLE_MS * SAMPLE_MS;
        let (mut last_ms, mut last_totals, mut before) =
            (boundary(env.wall_ms()), sql.totals(), self.meters.counters());
        loop {
            let pause =
                Duration::from_millis((last_ms + SAMPLE_MS).saturating_sub(env.wall_ms()).clamp(1, 2 * SAMPLE_MS));
            let asleep_at = env.now();
            env.sleep(pause).await;
            let delay_ms = env.now().since(asleep_at).saturating_sub(pause).as_secs_f64() * 1000.0;
            let (end_ms, totals, after) = (boundary(env.wall_ms()), sql.totals(), self.meters.counters());
            // The wall clock may have been set back.
            let start_ms = last_ms.min(end_ms.saturating_sub(SAMPLE_MS));
            self.traffic.sample(start_ms, end_ms, &last_totals, &totals, sql.session_count());
            let round_trip_ms = self.slowest_round_trip().map(|time| time.as_secs_f64() * 1000.0);
            let (recorder, observed) = (self.clone(), Observed { before, after, delay_ms, round_trip_ms });
            env.blocking(move || recorder.sample_resources(start_ms, end_ms, &observed)).await;
            (last_ms, last_totals, before) = (end_ms, totals, after);
        }
    }

    fn sample_resources(&self, start_ms: u64, end_ms: u64, observed: &Observed) {
        let mut vitals = self.vitals.lock().clone();
        let values = self.meters.read(observed, &mut vitals);
        *self.vitals.lock() = vitals;
        self.resources.lock().extend(vec![ResourceSample { start_ms, end_ms, values }]);
    }

    /// Saves just after each full minute, so that the periods of all nodes begin within the same minutes.
    async fn keep_saving(self: &Arc<Self>) {
        let env = &self.meters.env;
        loop {
            env.sleep(Duration::from_millis(MINUTE_MS - env.wall_ms() % MINUTE_MS + SAMPLE_MS / 4)).await;
            self.save().await;
        }
    }

    /// Closes the period of statements, and stores what is new, unless the disk is in trouble.
    pub async fn save(self: &Arc<Self>) {
        let recorder = self.clone();
        if let Err(error) = self.meters.env.blocking(move || recorder.write()).await {
            // The log loop will hit the same disk error, and stop the node.
            tracing::error!(%error, "the console's history could not be written");
        }
    }

    fn write(&self) -> storage::Result<()> {
        let Meters { env, sql, store, engine, .. } = &self.meters;
        let mut archive = self.archive.lock();
        self.periods.lock().close(sql, env.wall_ms());
        if store.low_disk().is_some() || engine.is_stalled() {
            return Ok(());
        }
        let mut save = archive.begin_save();
        for sample in self.traffic.own_samples(0) {
            save.keep(Track::Traffic, (sample.start_ms, sample.end_ms), &|| codec::encode_record(&sample, 0).to_vec());
        }
        for sample in self.resources.lock().after(0) {
            save.keep(Track::Resources, (sample.start_ms, sample.end_ms), &|| sample.encode_to_vec());
        }
        for period in self.periods.lock().closed.after(0) {
            save.keep(Track::Periods, (period.start_ms, period.end_ms), &|| period.encode_to_vec());
        }
        for event in sql.monitor.events.list() {
            save.keep(Track::Events, (event.sequence, event.at_ms), &|| event.encode_to_vec());
        }
        save.commit()
    }

    pub fn vitals(&self) -> Vitals {
        let round_trip = |(peer, time): (&NodeId, &Option<Duration>)| RoundTrip {
            peer: peer.0,
            micros: time.map(|time| time.as_micros() as u64),
        };
        let round_trips = self.round_trips.lock().iter().map(round_trip).collect();
        let lag_ms = self.complete_at.lock().map(|at| self.meters.env.now().since(at).as_millis() as u64);
        Vitals { wall_ms: self.meters.env.wall_ms(), round_trips, lag_ms, ..self.vitals.lock().clone() }
    }

    pub fn set_complete_at(&self, at: Option<env::Mono>) {
        *self.complete_at.lock() = at;
    }

    pub(super) fn set_round_trips(&self, round_trips: BTreeMap<NodeId, Option<Duration>>) {
        *self.round_trips.lock() = round_trips;
    }

    pub fn slowest_round_trip(&self) -> Option<Duration> {
        self.round_trips.lock().values().flatten().copied().max()
    }

    pub(super) async fn respond(self: &Arc<Self>, subject: Subject) -> TimelineResponse {
        let (Meters { env, sql, .. }, mut response) = (&self.meters, TimelineResponse::default());
        match subject {
            Subject::Vitals(_) => response.vitals = Some(self.vitals()),
            Subject::ResourcesAfterMs(after_ms) => response.resources = self.resources.lock().after(after_ms).to_vec(),
            Subject::Period(window) => {
                let (recorder, sql) = (self.clone(), sql.clone());
                response.period = Some(env.blocking(move || recorder.periods.lock().sum(&sql, window)).await);
            }
            Subject::Events(_) => response.events = sql.monitor.events.list(),
            Subject::IndexAdvice(table) => response.index_advice = sql.index_advice(Oid(table)).unwrap_or_default(),
        }
        response
    }
}
