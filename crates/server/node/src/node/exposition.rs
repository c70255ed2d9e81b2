//! Writes metrics that are read at the time of a scrape, in the OpenMetrics text format.

use std::fmt::Display;

use monitor::Latency;

#[derive(Default)]
pub struct Exposition(String);

impl Exposition {
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.header(name, help, "gauge");
        self.sample(name, value);
    }

    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.header(name, help, "counter");
        self.sample(&format!("{name}_total"), value);
    }

    /// One gauge for each value of a label.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (impl Display, u64)>,
    ) {
        self.header(name, help, "gauge");
        self.labelled(name, label, values);
    }

    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (impl Display, u64)>,
    ) {
        self.header(name, help, "counter");
        self.labelled(&format!("{name}_total"), label, values);
    }

    pub fn histogram(&mut self, name: &str, help: &str, latency: &Latency) {
        let seconds = |micros: u64| micros as f64 / 1e6;
        let mut count = 0;
        let buckets = latency.buckets.iter().enumerate().map(|(bucket, added)| {
            count += added;
            let is_last = bucket + 1 == Latency::BUCKETS;
            (if is_last { "+Inf".to_owned() } else { seconds(Latency::bound_micros(bucket)).to_string() }, count)
        });
        self.header(name, help, "histogram");
        self.labelled(&format!("{name}_bucket"), "le", buckets);
        self.sample(&format!("{name}_sum"), seconds(latency.total_micros));
        self.sample(&format!("{name}_count"), count);
    }

    /// `registered` is the text of the node's registry, which ends the exposition.
    pub fn followed_by(self, registered: &str) -> String {
        self.0 + registered
    }

    fn header(&mut self, name: &str, help: &str, kind: &str) {
        self.0.push_str(&format!("# HELP cairn_{name} {help}.\n# TYPE cairn_{name} {kind}\n"));
    }

    /// No value of a label contains a character that would have to be escaped.
    fn labelled(&mut self, name: &str, label: &str, values: impl IntoIterator<Item = (impl Display, u64)>) {
        for (of_label, value) in values {
            self.sample(&format!("{name}{{{label}=\"{of_label}\"}}"), value);
        }
    }

    fn sample(&mut self, series: &str, value: impl Display) {
        self.0.push_str(&format!("cairn_{series} {value}\n"));
    }
}
