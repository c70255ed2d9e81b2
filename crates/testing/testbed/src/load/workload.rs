//! Runs a self-checking workload on a thread of its own.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio_postgres::Config;
use workloads::{Control, Report, Servers, Tally};

use crate::cluster::{Cluster, Node};
use crate::error::{Error, Result};
use crate::system::wait;

/// A client soon moves on from a node that has been cut off.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

const START_TIMEOUT_SECONDS: u64 = 60;
const CHECK_TIMEOUT_SECONDS: u64 = 3600;

pub fn servers(cluster: &Cluster, gateways: &[Node]) -> Result<Servers> {
    let config = |node: &Node| Ok(cluster.shape.url(*node).parse::<Config>()?.connect_timeout(CONNECT_TIMEOUT).clone());
    Ok(Servers::new(gateways.iter().map(config).collect::<Result<Vec<_>>>()?))
}

/// Runs a workload's `init`.
pub fn init(work: impl Future<Output = std::result::Result<String, workloads::Error>>) -> Result<()> {
    wait::block_on(&wait::runtime()?, work).map(drop)
}

/// The tally of a run whose check has passed. Any other report is printed.
pub fn checked(report: Report) -> Result<Tally> {
    if report.verdict.is_err() {
        println!("{report}");
    }
    Ok(report.verdict.map(|_| report.tally)?)
}

/// On drop the clients are told to stop, and are not waited for.
pub struct Load<R = Report> {
    control: Arc<Control>,
    thread: Option<JoinHandle<Result<R>>>,
}

impl<R: Send + 'static> Load<R> {
    /// Returns when the first operation has been acknowledged.
    pub fn start(
        run: impl AsyncFnOnce(&Control) -> std::result::Result<R, workloads::Error> + Send + 'static,
    ) -> Result<Load<R>> {
        let control = Arc::new(Control::default());
        let shared = Arc::clone(&control);
        let thread = std::thread::spawn(move || wait::block_on(&wait::runtime()?, run(&shared)));
        let load = Load { control, thread: Some(thread) };
        wait::until("the first acknowledgement", START_TIMEOUT_SECONDS, || {
            Ok(load.acknowledged() > 0 || load.has_ended())
        })?;
        if load.has_ended() {
            return Err(load.finish().err().unwrap_or_else(|| Error::Failed("the workload ended at once".to_owned())));
        }
        Ok(load)
    }

    pub fn acknowledged(&self) -> u64 {
        self.control.acknowledged()
    }

    fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Lets the clients begin no further operation.
    pub fn stop(&self) {
        self.control.stop();
    }

    /// Stops the clients, and waits for the check of their work.
    pub fn finish(mut self) -> Result<R> {
        self.stop();
        wait::until("the workload's check", CHECK_TIMEOUT_SECONDS, || Ok(self.has_ended()))?;
        let outcome = self.thread.take().and_then(|thread| thread.join().ok());
        outcome.unwrap_or_else(|| Err(Error::Failed("the workload panicked".to_owned())))
    }
}

impl<R> Drop for Load<R> {
    fn drop(&mut self) {
        self.control.stop();
    }
}
