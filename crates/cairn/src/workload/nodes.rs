//! The nodes that a workload's clients connect to, in turn.

use std::time::Duration;

use super::session::Session;
use crate::Failure;
use crate::connect::{self, Config, Target};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long the final reads wait for a server that is restarting.
pub const FINAL_READS_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Nodes(Vec<Config>);

impl Nodes {
    /// Without URLs, the one node that the environment names.
    pub fn new(urls: &[String]) -> Result<Nodes, Failure> {
        if urls.is_empty() {
            return Ok(Nodes(vec![Target::of("").config()?]));
        }
        urls.iter().map(|url| Target::of(url).config()).collect::<Result<_, _>>().map(Nodes)
    }

    pub fn first(&self) -> &Config {
        &self.0[0]
    }

    /// Tries the node at `turn`, and advances it, so that a client's next connection goes to another node.
    pub async fn connect(&self, turn: &mut usize) -> Option<Session> {
        let config = &self.0[*turn % self.0.len()];
        *turn += 1;
        if let Ok(Ok(client)) = tokio::time::timeout(CONNECT_TIMEOUT, connect::connect(config)).await {
            return Some(Session::new(client));
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        None
    }
}
