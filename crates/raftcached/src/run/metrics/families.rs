//! Metric families, one after the other, each with its HELP and TYPE.

use std::fmt;

use frontend::{WAIT_BOUNDS_US, Waits};
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelValue, EncodeMetric,
    MetricEncoder, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// Writes one family with each call, which must be the only one with that name.
pub(super) struct Families<'a>(pub(super) DescriptorEncoder<'a>);

impl Families<'_> {
    pub(super) fn gauge(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeGaugeValue,
    ) -> fmt::Result {
        let encoder = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(value).encode(encoder)
    }

    /// Writes a counter, which only a restart or `stats reset` lowers. `_total` is added to `name`.
    pub(super) fn counter(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeCounterValue,
    ) -> fmt::Result {
        let encoder = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(value).encode(encoder)
    }

    /// Writes a latency histogram in seconds for each value of one label.
    pub(super) fn waits(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = ([(&'static str, &'static str); 1], Waits)>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (labels, waits) in samples {
            let figures = (waits.counts.as_slice(), waits.sum_us);
            encode_histogram(encoder.encode_family(&labels)?, &WAIT_BOUNDS_US, figures)?;
        }
        Ok(())
    }

    /// Writes a histogram in seconds. `figures` are the count of each bucket, and the sum in
    /// microseconds.
    pub(super) fn histogram(
        &mut self,
        name: &str,
        help: &str,
        bounds_us: &[u64],
        figures: (&[u64], u64),
    ) -> fmt::Result {
        let encoder = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        encode_histogram(encoder, bounds_us, figures)
    }

    /// One [`Self::gauge`] for each set of labels, of which no two may be equal.
    pub(super) fn gauges<V: EncodeLabelValue, const LABELS: usize>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = ([(&'static str, V); LABELS], impl EncodeGaugeValue)>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (labels, value) in samples {
            ConstGauge::new(value).encode(encoder.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// As [`Self::gauges`], for values in microseconds.
    pub(super) fn seconds<V: EncodeLabelValue, const LABELS: usize>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = ([(&'static str, V); LABELS], u64)>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (labels, us) in samples {
            let seconds = std::time::Duration::from_micros(us).as_secs_f64();
            ConstGauge::new(seconds).encode(encoder.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// One [`Self::counter`] for each set of labels, of which no two may be equal.
    pub(super) fn counters<V: EncodeLabelValue, const LABELS: usize>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = ([(&'static str, V); LABELS], u64)>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, value) in samples {
            ConstCounter::new(value).encode(encoder.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

fn encode_histogram(
    mut encoder: MetricEncoder<'_>,
    bounds_us: &[u64],
    (counts, sum_us): (&[u64], u64),
) -> fmt::Result {
    #[expect(clippy::cast_precision_loss, reason = "exact for 285 years")]
    let seconds = |us: u64| us as f64 / 1e6;
    // The last bucket has no bound, and follows from the total count.
    let buckets: Vec<_> =
        bounds_us.iter().zip(counts).map(|(us, it)| (seconds(*us), *it)).collect();
    encoder.encode_histogram::<NoLabelSet>(seconds(sum_us), counts.iter().sum(), &buckets, None)
}
