//! Counts the packets of TCP connections, from the kernel's `TCP_INFO` as `ss` prints it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::job;
use crate::error::{Context, Result};

/// The packets of each connection so far, by its two addresses. They include both directions and pure acknowledgements.
#[derive(Default)]
pub struct Connections(BTreeMap<(String, String), u32>);

impl Connections {
    /// Reads the connecting end of each open connection to one of the `listeners`.
    pub fn to(listeners: &[SocketAddr]) -> Result<Connections> {
        let filter: Vec<String> = listeners.iter().map(|address| format!("dst {address}")).collect();
        let mut ss = job::command("ss --tcp --info --numeric --no-header --oneline state established");
        let job = job::Job::start(ss.arg(filter.join(" or ")));
        Ok(Connections::parse(&job.or_unsupported("ss is missing (apt-get install iproute2)")?.finish()?))
    }

    fn parse(output: &str) -> Connections {
        let connection = |line: &str| {
            // The lengths of the two queues come first.
            let mut words = line.split_whitespace().skip(2);
            let addresses = (words.next()?.to_owned(), words.next()?.to_owned());
            let counts = words.filter_map(|word| word.strip_prefix("segs_out:").or(word.strip_prefix("segs_in:")));
            Some((addresses, counts.filter_map(|count| count.parse().ok()).fold(0, u32::wrapping_add)))
        };
        Connections(output.lines().filter_map(connection).collect())
    }

    /// The packets since `earlier`, without those of connections that have been closed. The kernel's counters wrap around.
    pub fn packets_since(&self, earlier: &Connections) -> u64 {
        let before = |addresses| earlier.0.get(addresses).copied().unwrap_or(0);
        self.0.iter().map(|(addresses, now)| u64::from(now.wrapping_sub(before(addresses)))).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_count_in_both_directions_with_or_without_data() {
        let earlier = Connections::parse(
            "0 0 127.0.0.1:40001 127.0.0.1:25412 cubic segs_out:20 segs_in:17 data_segs_out:11 data_segs_in:10
             0 0 127.0.0.1:40002 127.0.0.1:25412 cubic segs_out:500 segs_in:500",
        );
        let now = Connections::parse(
            "0 0 127.0.0.1:40001 127.0.0.1:25412 cubic segs_out:30 segs_in:27 data_segs_out:21 data_segs_in:10
             0 0 127.0.0.1:40003 127.0.0.1:25412 cubic segs_out:2 segs_in:1",
        );
        assert_eq!(now.packets_since(&earlier), 23);
    }
}
