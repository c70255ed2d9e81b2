//! LISTEN and NOTIFY through SQL sessions. Clients notify on random nodes, and one session listens on each node.
//!
//! A listener never hears a notification twice, or one whose transaction failed. All listeners hear one order. And there are
//! no gaps: before a notification, a listener has heard all that were sent after its LISTEN and acknowledged before that one
//! was sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::future::BoxFuture;
use gateway::Server;

use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::sql_client::SqlClient;
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways};
use crate::world::spawn;
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("listen", &[]);
/// A session that has lost notifications is terminated.
const LISTENER_ERRORS: PermittedErrors = PermittedErrors::new("listen", &[sqlstate::ADMIN_SHUTDOWN]);

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Listen {
    world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    has_listeners: bool,
    /// Indexed by payload. The payloads count the notifications in the order of sending.
    sent: Vec<Sent>,
    listeners: Vec<Listener>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sent {
    Unknown,
    Failed,
    /// `next` is the first payload sent after the acknowledgement.
    Acknowledged {
        next: usize,
    },
}

struct Listener {
    /// The first payload sent after its LISTEN had returned.
    first: usize,
    heard: Vec<usize>,
}

impl Listen {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Listen { world: world.clone(), state: Arc::default() })
    }

    async fn notify(self, server: Arc<Server>, rolls_back: bool) {
        let Ok(mut client) = SqlClient::connect(&self.world, ERRORS, &server).await else { return };
        let payload = {
            let sent = &mut self.state.lock().sent;
            sent.push(Sent::Unknown);
            sent.len() - 1
        };
        let end = if rolls_back { "ROLLBACK" } else { "COMMIT" };
        let result = client.run(&format!("BEGIN; NOTIFY events, '{payload}'; {end}")).await;
        let sent = &mut self.state.lock().sent;
        sent[payload] = match result {
            Ok(()) if !rolls_back => Sent::Acknowledged { next: sent.len() },
            Err(error) if error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN => Sent::Unknown,
            Ok(()) | Err(_) => Sent::Failed,
        };
    }

    /// Until the shift ends, or the session is told that it has lost notifications.
    async fn listen(self, server: Arc<Server>, shift: Shift) {
        let Ok(mut client) = SqlClient::connect(&self.world, ERRORS, &server).await else { return };
        if client.run("LISTEN events").await.is_err() {
            return;
        }
        let index = {
            let mut state = self.state.lock();
            let first = state.sent.len();
            state.listeners.push(Listener { first, heard: Vec::new() });
            state.listeners.len() - 1
        };
        while !shift.is_over() {
            self.world.sleep(RETRY).await;
            let taken = client.session.take_notifications();
            let checked = taken.inspect_err(|error| LISTENER_ERRORS.check_sql(&self.world, error, "a listener"));
            let Ok(notifications) = checked else { return };
            let payloads = notifications.iter().map(|it| it.payload.parse::<usize>().expect("payloads are numbers"));
            self.state.lock().listeners[index].heard.extend(payloads);
        }
    }

    async fn keep_notifying(self, gateways: Gateways, shift: Shift, mut random: Random) {
        while !shift.is_over() {
            if let Some((gateway, server)) = gateways.get_sql(random.below(gateways.len() as u64) as usize) {
                gateway.run(self.clone().notify(server, random.chance(0.1))).await;
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.between(1, 100))).await;
        }
    }

    async fn keep_listening(self, node: usize, gateways: Gateways, shift: Shift) {
        while !shift.is_over() {
            if let Some((gateway, server)) = gateways.get_sql(node) {
                gateway.run(self.clone().listen(server, shift.clone())).await;
            }
            self.world.sleep(RETRY).await;
        }
    }
}

impl State {
    /// `others` are the listeners that this one has not been compared with.
    fn check(&self, listener: &Listener, others: &[Listener]) -> Result<(), String> {
        let positions: BTreeMap<usize, usize> = listener.heard.iter().copied().zip(0..).collect();
        if positions.len() != listener.heard.len() {
            return Err("a notification was heard twice".to_owned());
        }
        if let Some(failed) = listener.heard.iter().find(|payload| self.sent[**payload] == Sent::Failed) {
            return Err(format!("notification {failed} was heard although its transaction failed"));
        }
        if others.iter().any(|other| !other.heard.iter().filter_map(|payload| positions.get(payload)).is_sorted()) {
            return Err("two listeners heard different orders".to_owned());
        }
        for (payload, sent) in self.sent.iter().enumerate().skip(listener.first) {
            let Sent::Acknowledged { next } = sent else { continue };
            let before = &listener.heard[..positions.get(&payload).copied().unwrap_or(listener.heard.len())];
            if let Some(later) = before.iter().find(|heard| *heard >= next) {
                return Err(format!("notification {later} was heard without {payload} before it"));
            }
        }
        Ok(())
    }
}

impl Recorded for Listen {
    fn name(&self) -> &'static str {
        "listen"
    }

    /// Each call starts a notifier, and the first also starts the listeners.
    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        if !std::mem::replace(&mut self.state.lock().has_listeners, true) {
            for node in 0..gateways.len() {
                spawn(self.clone().keep_listening(node, gateways.clone(), shift.clone()));
            }
        }
        let notifying = self.clone().keep_notifying(gateways.clone(), shift.clone(), self.world.split_random());
        shift.clock_in().spawn(notifying);
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    /// Notifications that were heard, so that a seed in which nothing is delivered does not count.
    fn acknowledged(&self) -> u64 {
        self.state.lock().listeners.iter().map(|listener| listener.heard.len() as u64).sum()
    }

    fn check(&self) {
        let state = self.state.lock();
        for (index, listener) in state.listeners.iter().enumerate() {
            if let Err(violation) = state.check(listener, &state.listeners[index + 1..]) {
                self.world.violation("listen", violation);
            }
        }
    }
}
