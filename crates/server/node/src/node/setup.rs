//! The setup of a cluster that is created with PostgreSQL's defaults.
//!
//! Only the founder applies them, and it admits no node until the setup is complete. So no other node can write the first
//! rows without them, the first scripts run once, and a failed setup leaves only one directory to remove.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catalog_store::{LikePostgres, Setup};
use env::sync::Mutex;
use txn::TxnResult;

use super::Node;

pub(super) struct Founding {
    like_postgres: Option<LikePostgres>,
    /// The highest cluster version that this node supports.
    version_max: u32,
    phase: Mutex<Setup>,
    pub holds_joins: Arc<AtomicBool>,
}

impl Founding {
    /// `like_postgres` is given only for a founder that knows no other node.
    pub fn new(like_postgres: Option<LikePostgres>, version_max: u32) -> Founding {
        let holds_joins = Arc::new(AtomicBool::new(like_postgres.is_some()));
        Founding { like_postgres, version_max, phase: Mutex::new(Setup::Plain), holds_joins }
    }

    fn enter(&self, phase: Setup) {
        *self.phase.lock() = phase;
        self.holds_joins.store(phase.is_pending(), Ordering::Release);
    }
}

impl Node {
    /// The phase of the cluster's setup. It is known once the node is ready.
    pub fn setup(&self) -> Setup {
        *self.0.founding.phase.lock()
    }

    /// Records the next phase durably.
    pub async fn advance_setup(&self, phase: Setup) -> TxnResult<()> {
        phase.store(&self.0.txn).await?;
        self.0.founding.enter(phase);
        Ok(())
    }

    /// Writes the first rows of the cluster unless they exist, and learns the phase of its setup.
    pub(super) async fn bootstrap(&self) -> Result<(), String> {
        // The founder has not learnt the cluster version yet. It will be the highest that the founder allows.
        let limit = u32::try_from(self.0.env.knobs().cluster_version_max.get()).unwrap_or(u32::MAX);
        let version = limit.min(self.0.founding.version_max);
        let phase = catalog_store::bootstrap(&self.0.txn, self.0.founding.like_postgres.as_ref(), version).await;
        self.0.founding.enter(phase.map_err(|error| error.to_string())?);
        if self.setup() == Setup::Due {
            // A background task may have read the settings before the defaults were stored.
            self.0.sql.settings.load().await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
