//! A page in Prometheus's text format, of values that are read at each scrape.

use prometheus::TextEncoder;
use prometheus::proto::{
    Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType, Summary,
};

/// Type of the metrics of a family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
    Summary,
    Untyped,
}

/// Value of a metric. The format has floating-point numbers only.
pub(super) trait Number {
    fn to_float(self) -> f64;
}

macro_rules! numbers {
    ($($type:ty),+) => {
        $(impl Number for $type {
            fn to_float(self) -> f64 {
                self as f64
            }
        })+
    };
}
numbers!(u8, u32, u64, usize, i32, i64, f64);

/// An answer to a scrape.
#[derive(Debug, Default)]
pub(super) struct Page(String);

impl Page {
    /// Begins a family. The format allows each name only once.
    pub(super) fn family(&mut self, name: &str, kind: Kind, help: &str) -> Family<'_> {
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(match kind {
            Kind::Counter => MetricType::COUNTER,
            Kind::Gauge | Kind::Untyped => MetricType::GAUGE,
            Kind::Histogram => MetricType::HISTOGRAM,
            Kind::Summary => MetricType::SUMMARY,
        });
        Family { page: self, kind, family }
    }

    /// Adds a family that has one metric without labels.
    pub(super) fn single(&mut self, name: &str, kind: Kind, help: &str, value: impl Number) {
        self.family(name, kind, help).add(&Labels::default(), value);
    }

    /// Adds a complete family, unless it has no metrics.
    pub(super) fn add(&mut self, family: &MetricFamily) {
        if !family.get_metric().is_empty() {
            let encoded = TextEncoder.encode_utf8(std::slice::from_ref(family), &mut self.0);
            encoded.expect("the family has a name and metrics");
        }
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }
}

/// Metrics of the same name, which are added to the page when this is dropped.
pub(super) struct Family<'a> {
    page: &'a mut Page,
    kind: Kind,
    family: MetricFamily,
}

impl Family<'_> {
    /// Adds a metric with one value.
    pub(super) fn add(&mut self, labels: &Labels, value: impl Number) {
        if self.kind == Kind::Counter {
            let mut counter = Counter::default();
            counter.set_value(value.to_float());
            self.push(labels).set_counter(counter);
        } else {
            let mut gauge = Gauge::default();
            gauge.set_value(value.to_float());
            self.push(labels).set_gauge(gauge);
        }
    }

    /// Adds a summary without quantiles.
    pub(super) fn add_summary(&mut self, labels: &Labels, sum: f64, count: u64) {
        let mut summary = Summary::default();
        summary.set_sample_sum(sum);
        summary.set_sample_count(count);
        self.push(labels).set_summary(summary);
    }

    /// Adds a histogram. `counts`: the observations between each bound and the one before, and then those above all.
    pub(super) fn add_histogram(&mut self, labels: &Labels, bounds: &[f64], counts: &[u64], sum: f64) {
        let mut total = 0;
        let bucket = |(bound, count): (&f64, &u64)| {
            total += count;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound);
            bucket.set_cumulative_count(total);
            bucket
        };
        let mut histogram = Histogram::default();
        histogram.set_bucket(bounds.iter().zip(counts).map(bucket).collect());
        histogram.set_sample_sum(sum);
        histogram.set_sample_count(counts.iter().sum());
        self.push(labels).set_histogram(histogram);
    }

    fn push(&mut self, labels: &Labels) -> &mut Metric {
        let metrics = self.family.mut_metric();
        metrics.push(Metric::from_label(labels.0.clone()));
        metrics.last_mut().expect("one was added")
    }
}

impl Drop for Family<'_> {
    fn drop(&mut self) {
        let start = self.page.0.len();
        self.page.add(&self.family);
        // The encoder lacks this type, which node_exporter has for files with both counters and gauges.
        if self.kind == Kind::Untyped {
            let line = |kind| format!("# TYPE {} {kind}\n", self.family.name());
            let text = self.page.0.split_off(start).replacen(&line("gauge"), &line("untyped"), 1);
            self.page.0.push_str(&text);
        }
    }
}

/// Labels of a metric.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Labels(Vec<LabelPair>);

impl Labels {
    /// Returns the labels with one more. The name must be valid, and not among them yet; the value may be any text.
    pub(super) fn with(&self, name: &str, value: &str) -> Labels {
        let mut pair = LabelPair::default();
        pair.set_name(name.to_owned());
        pair.set_value(value.to_owned());
        Labels(self.0.iter().cloned().chain([pair]).collect())
    }

    /// Returns labels for these pairs.
    pub(super) fn of(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().fold(Labels::default(), |labels, (name, value)| labels.with(name, value))
    }
}

/// Returns a text as part of a name: other characters than ASCII letters and digits become `_`, as in cAdvisor.
pub(super) fn as_name(text: &str) -> String {
    text.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' }).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Name, labels and value of a line.
    type Sample = (String, Vec<(String, String)>, String);

    /// Reads a line of the format.
    fn read(line: &str) -> Option<Sample> {
        let Some((name, rest)) = line.split_once('{') else {
            let (name, value) = line.split_once(' ')?;
            return Some((name.into(), Vec::new(), value.into()));
        };
        let (mut letters, mut labels) = (rest.chars(), Vec::new());
        loop {
            let key: String = letters.by_ref().take_while(|letter| *letter != '=').collect();
            (letters.next()? == '"').then_some(())?;
            let mut value = String::new();
            loop {
                match letters.next()? {
                    '"' => break,
                    '\\' => value.push(match letters.next()? {
                        'n' => '\n',
                        other => other,
                    }),
                    other => value.push(other),
                }
            }
            labels.push((key, value));
            match letters.next()? {
                ',' => {}
                '}' => return Some((name.into(), labels, letters.as_str().strip_prefix(' ')?.into())),
                _ => return None,
            }
        }
    }

    proptest! {
        #[test]
        fn labels_stay_text(values in prop::collection::vec("(?s).{0,12}", 1..5), number: u32) {
            let names: Vec<String> = (0..values.len()).map(|n| format!("l{n}")).collect();
            let pairs: Vec<(&str, &str)> = names.iter().map(String::as_str).zip(values.iter().map(String::as_str)).collect();
            let mut page = Page::default();
            page.family("one", Kind::Gauge, "Help.").add(&Labels::of(&pairs), number);
            let text = page.into_text();
            // One line for the metric, whatever the labels contain: parsers split at line feeds only.
            let lines: Vec<&str> = text.split('\n').collect();
            prop_assert_eq!(lines.len(), 4);
            let expected = names.iter().cloned().zip(values.iter().cloned()).collect();
            prop_assert_eq!(read(lines[2]), Some(("one".to_owned(), expected, number.to_string())));
        }

        #[test]
        fn names_are_valid(text in "(?s).{0,20}") {
            prop_assert!(as_name(&text).chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_'));
        }
    }

    #[test]
    fn a_family_without_metrics_is_left_out() {
        let mut page = Page::default();
        drop(page.family("none", Kind::Gauge, "Nothing."));
        page.single("one", Kind::Counter, "A number.", 1.5);
        page.family("both", Kind::Summary, "Two parts.").add_summary(&Labels::of(&[("a", "b")]), 2.0, 1);
        page.single("any", Kind::Untyped, "A gauge", -1);
        let expected = "# HELP one A number.\n# TYPE one counter\none 1.5\n\
                        # HELP both Two parts.\n# TYPE both summary\nboth_sum{a=\"b\"} 2\nboth_count{a=\"b\"} 1\n\
                        # HELP any A gauge\n# TYPE any untyped\nany -1\n";
        assert_eq!(page.into_text(), expected);
    }
}
