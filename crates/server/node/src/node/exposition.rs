//! Collects the metrics that are read at the time of a scrape.

use std::fmt;

use monitor::Latency;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, MetricEncoder, NoLabelSet, text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

type Encode = Box<dyn Fn(&mut DescriptorEncoder<'_>) -> fmt::Result + Send + Sync>;

#[derive(Default)]
pub struct Exposition(Vec<Encode>);

impl Exposition {
    pub fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue + Send + Sync + 'static) {
        self.add(name, help, MetricType::Gauge, move |mut out| out.encode_gauge(&value));
    }

    pub fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue + Send + Sync + 'static) {
        self.add(name, help, MetricType::Counter, move |mut out| {
            out.encode_counter::<NoLabelSet, _, u64>(&value, None)
        });
    }

    /// One metric for each value of a label. No such value contains a character that would have to be escaped.
    pub fn family(
        &mut self,
        kind: MetricType,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl IntoIterator<Item = (impl fmt::Display, u64)>,
    ) {
        let values: Vec<_> =
            values.into_iter().map(|(of_label, value)| ([(label, of_label.to_string())], value)).collect();
        self.add(name, help, kind, move |mut out| {
            values.iter().try_for_each(|(labels, value)| match kind {
                MetricType::Counter => out.encode_family(labels)?.encode_counter::<NoLabelSet, _, u64>(value, None),
                _ => out.encode_family(labels)?.encode_gauge(value),
            })
        });
    }

    pub fn histogram(&mut self, name: &str, help: &str, latency: &Latency) {
        let seconds = |micros: u64| micros as f64 / 1e6;
        let bounds =
            (0..Latency::BUCKETS - 1).map(|bucket| seconds(Latency::bound_micros(bucket))).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(latency.buckets.iter().copied()).collect();
        let (sum, count) = (seconds(latency.total_micros), latency.buckets.iter().sum());
        self.add(name, help, MetricType::Histogram, move |mut out| {
            out.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
        });
    }

    /// `registered` is the text of the node's registry, which ends the exposition.
    pub fn followed_by(self, registered: &str) -> String {
        let (mut registry, mut out) = (Registry::with_prefix("cairn"), String::new());
        registry.register_collector(Box::new(self));
        text::encode_registry(&mut out, &registry).expect("writing to a string does not fail");
        out + registered
    }

    fn add(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        encode: impl Fn(MetricEncoder<'_>) -> fmt::Result + Send + Sync + 'static,
    ) {
        let (name, help) = (name.to_owned(), format!("{help}."));
        self.0.push(Box::new(move |out| encode(out.encode_descriptor(&name, &help, None, kind)?)));
    }
}

impl Collector for Exposition {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|encode| encode(&mut out))
    }
}

impl fmt::Debug for Exposition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Exposition({})", self.0.len())
    }
}
