//! The text of `/metrics`. A part measures when it is scraped, so nothing is registered ahead.

use prometheus::TextEncoder;
use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType};

/// The names and values of a sample's labels, in the order in which they are printed.
pub type Labels = Vec<(&'static str, String)>;

/// The metrics of one scrape, in Prometheus' text format.
#[derive(Debug, Default)]
pub struct Metrics(String);

impl Metrics {
    /// Adds a gauge metric with a single sample and no labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.gauges(name, help, [(Labels::new(), value)]);
    }

    /// Adds a counter metric with a single sample and no labels.
    pub fn counter(&mut self, name: &str, help: &str, value: f64) {
        self.counters(name, help, [(Labels::new(), value)]);
    }

    /// Adds a gauge metric with one sample for each set of labels.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels, f64)>,
    ) {
        self.add(MetricType::GAUGE, name, help, &mut samples.into_iter());
    }

    /// Adds a Prometheus counter metric, with one sample for each set of labels.
    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (Labels, f64)>,
    ) {
        self.add(MetricType::COUNTER, name, help, &mut samples.into_iter());
    }

    /// Returns the metrics in the Prometheus text format.
    pub fn into_text(self) -> String {
        self.0
    }

    /// Appends a metric and its samples in Prometheus's text format. A metric without samples still
    /// gets its `HELP` and `TYPE` lines.
    fn add(
        &mut self,
        kind: MetricType,
        name: &str,
        help: &str,
        samples: &mut dyn Iterator<Item = (Labels, f64)>,
    ) {
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        let samples = samples.map(|(labels, value)| sample(labels, value));
        family.set_metric(samples.collect());

        // The library refuses only a family without samples, whose name a reader should still find.
        if TextEncoder::new()
            .encode_utf8(&[family], &mut self.0)
            .is_err()
        {
            let kind = format!("{kind:?}").to_ascii_lowercase();
            self.0 += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        }
    }
}

/// Builds a labelled Prometheus sample that suits either a gauge or a counter. Both of its fields
/// are set to `value`, and the metric's type decides which is exported.
fn sample(labels: Labels, value: f64) -> Metric {
    let pair = |(name, value): (&str, String)| {
        let mut pair = LabelPair::default();
        pair.set_name(name.to_owned());
        pair.set_value(value);
        pair
    };
    let mut sample = Metric::from_label(labels.into_iter().map(pair).collect());
    let mut gauge = Gauge::default();
    let mut counter = Counter::default();
    gauge.set_value(value);
    counter.set_value(value);
    sample.set_gauge(gauge);
    sample.set_counter(counter);
    sample
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_keep_their_order_and_are_escaped() {
        let mut metrics = Metrics::default();
        metrics.counters(
            "a_total",
            "A.",
            [(vec![("z", "값\"\\\n".into()), ("b", "1".into())], 1e15)],
        );
        metrics.gauges("none", "B.", []);

        let expected = r#"# HELP a_total A.
# TYPE a_total counter
a_total{z="값\"\\\n",b="1"} 1000000000000000
# HELP none B.
# TYPE none gauge
"#;
        assert_eq!(metrics.into_text(), expected);
    }
}
