//! Obtains a node's certificate from a running cluster, with a join token.

use std::time::{Duration, Instant};

use security::CertsDir;
use security::join::{EnrolError, Token};
use tokio::net::TcpStream;

use crate::verb::Failure;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub struct Enrolment {
    pub token: Token,
    /// RPC addresses, of which one must be the node that issued the token.
    pub addresses: Vec<String>,
    /// The names and addresses to put into the certificate.
    pub hosts: Vec<String>,
    pub timeout: Duration,
}

impl Enrolment {
    /// Tries the addresses until one grants the certificate, all have refused, or the time is up.
    pub async fn run(&self, dir: &CertsDir) -> Result<(), Failure> {
        let started = Instant::now();
        let (mut pending, mut refusals): (Vec<&String>, Vec<String>) = (self.addresses.iter().collect(), Vec::new());
        loop {
            let mut failures = Vec::new();
            for address in std::mem::take(&mut pending) {
                match self.attempt(address, dir).await {
                    Ok(()) => return Ok(()),
                    Err(EnrolError::Refused(why)) => refusals.push(format!("{address}: {why}")),
                    Err(EnrolError::Unreachable(why)) if why.kind() == std::io::ErrorKind::InvalidData => {
                        refusals.push(format!("{address} is not the RPC port of a node with TLS"));
                    }
                    Err(EnrolError::Unreachable(why)) => {
                        failures.push(format!("{address}: {why}"));
                        pending.push(address);
                    }
                }
            }
            if pending.is_empty() || started.elapsed() >= self.timeout {
                let reasons = [refusals, failures].concat().join("; ");
                return Err(Failure::new(format!("could not obtain a certificate: {reasons}")));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&self, address: &str, dir: &CertsDir) -> Result<(), EnrolError> {
        // The lookup has a time limit of its own, which is longer if a name server is down.
        let sockets: Vec<_> = tokio::net::lookup_host(address).await.map_err(EnrolError::Unreachable)?.collect();
        let attempt = async {
            let socket = TcpStream::connect(&sockets[..]).await.map_err(EnrolError::Unreachable)?;
            self.token.enrol(socket, &self.hosts, dir).await
        };
        let timed_out = |_| Err(EnrolError::Unreachable(std::io::ErrorKind::TimedOut.into()));
        tokio::time::timeout(ATTEMPT_TIMEOUT, attempt).await.unwrap_or_else(timed_out)
    }
}
