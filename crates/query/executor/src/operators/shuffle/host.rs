//! The host of a shuffle task, whose expressions need no session.

use std::sync::Arc;

use catalog::Catalog;
use types::{Environment, PushedDown, Settings};

use crate::SpillSpace;
use crate::host::{Host, Session};

#[derive(Clone)]
pub(super) struct TaskHost {
    pub settings: Settings,
    pub spill_space: Option<SpillSpace>,
}

impl Host for TaskHost {
    fn environment(&self) -> &dyn Environment {
        &PushedDown
    }

    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn with_catalog(&self, _: Arc<Catalog>) -> Arc<dyn Host> {
        Arc::new(self.clone())
    }

    fn spill_space(&self) -> Option<SpillSpace> {
        self.spill_space.clone()
    }

    fn session(&self) -> Option<&dyn Session> {
        None
    }
}
