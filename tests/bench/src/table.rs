//! A row of the results: our figure, that of a peer, their ratio, the target, and whether it is reached.

use super::machine;
use super::sample::Sample;

/// Unit of a figure.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Count,
    Seconds,
    Milliseconds,
    PerSecond,
    MiB,
    /// Millions of bytes.
    Megabytes,
    /// Percent of one core.
    Percent,
    CpuSeconds,
    /// Microseconds of CPU time.
    CpuMicroseconds,
    GigabitsPerSecond,
}

impl Unit {
    fn number(self, value: f64) -> String {
        if matches!(self, Unit::Count) { format!("{value:.0}") } else { plain(value) }
    }

    fn show(self, value: f64) -> String {
        let word = match self {
            Unit::Count => "",
            Unit::Seconds | Unit::CpuSeconds => " s",
            Unit::Milliseconds => " ms",
            Unit::PerSecond => "/s",
            Unit::MiB => " MiB",
            Unit::Megabytes => " MB",
            Unit::Percent => " %",
            Unit::CpuMicroseconds => " µs",
            Unit::GigabitsPerSecond => " Gbit/s",
        };
        format!("{}{word}", self.number(value))
    }
}

/// Figure of the peer.
pub(crate) enum Peer {
    None,
    /// Measured in this run.
    Now(&'static str, Sample),
    /// Measured in turns with ours, with the median of the ratios of neighbouring turns.
    InTurns(&'static str, Sample, f64),
}

impl Peer {
    /// Compares values in the order in which they were measured. The speed of a machine may change by half
    /// within a minute, but hardly between two neighbouring turns.
    pub(crate) fn in_turns(name: &'static str, ours: &[f64], theirs: &[f64]) -> Peer {
        assert_eq!(ours.len(), theirs.len(), "each has its turns");
        let ratios = ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs);
        Peer::InTurns(name, Sample::of(theirs.to_vec()), Sample::of(ratios.collect()).median())
    }

    fn value(&self) -> Option<f64> {
        match self {
            Peer::None => None,
            Peer::Now(_, sample) | Peer::InTurns(_, sample, _) => Some(sample.median()),
        }
    }
}

/// Target for our figure.
pub(crate) enum Target {
    /// No target; printed for comparison only.
    None,
    AtMost(f64),
    AtLeast(f64),
    /// Our figure divided by the peer's.
    RatioAtMost(f64),
    RatioAtLeast(f64),
}

/// Row of the table.
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) unit: Unit,
    pub(crate) ours: Sample,
    /// Statistic that is compared with the target; the median by default.
    pub(crate) pick: Pick,
    pub(crate) peer: Peer,
    pub(crate) target: Target,
    /// Column of the row in a table that has one for each size.
    pub(crate) column: Option<String>,
    listed: Listed,
    /// Load average of the last minute at the time of the measurement.
    load: f64,
}

/// When a row is in the tables for the manual. The progress output has all rows.
#[derive(Clone, Copy)]
enum Listed {
    Always,
    IfPeerIsAhead,
    Never,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pick {
    Median,
    P99,
}

impl Row {
    pub(crate) fn new(name: impl Into<String>, unit: Unit, ours: Sample) -> Row {
        Row {
            name: name.into(),
            unit,
            ours,
            pick: Pick::Median,
            peer: Peer::None,
            target: Target::None,
            column: None,
            listed: Listed::Always,
            load: machine::load1(),
        }
    }

    pub(crate) fn peer(mut self, peer: Peer) -> Row {
        self.peer = peer;
        self
    }

    pub(crate) fn target(mut self, target: Target) -> Row {
        self.target = target;
        self
    }

    pub(crate) fn p99(mut self) -> Row {
        self.pick = Pick::P99;
        self
    }

    pub(crate) fn column(mut self, column: impl Into<String>) -> Row {
        self.column = Some(column.into());
        self
    }

    /// Leaves the row out of the manual's tables, unless its peer is ahead.
    pub(crate) fn detail(mut self) -> Row {
        self.listed = Listed::IfPeerIsAhead;
        self
    }

    /// Leaves the row out of the manual's tables. It must not compare with another product.
    pub(crate) fn diagnostic(mut self) -> Row {
        self.listed = Listed::Never;
        self
    }

    pub(crate) fn is_listed(&self) -> bool {
        let is_rate = matches!(self.unit, Unit::PerSecond | Unit::GigabitsPerSecond);
        let is_ahead = |peer: f64| if is_rate { peer > self.value() } else { peer < self.value() };
        match self.listed {
            Listed::Always => true,
            Listed::IfPeerIsAhead => self.peer.value().is_some_and(is_ahead),
            Listed::Never => false,
        }
    }

    fn value(&self) -> f64 {
        if self.pick == Pick::P99 { self.ours.percentile(99) } else { self.ours.median() }
    }

    fn ratio(&self) -> Option<f64> {
        if let Peer::InTurns(_, _, ratio) = self.peer {
            return Some(ratio);
        }
        self.peer.value().filter(|peer| *peer > 0.0).map(|peer| self.value() / peer)
    }

    /// True if the row misses its target. A ratio needs a peer to be missed.
    pub(crate) fn is_missed(&self) -> bool {
        match self.target {
            Target::None => false,
            Target::AtMost(limit) => self.value() > limit,
            Target::AtLeast(limit) => self.value() < limit,
            Target::RatioAtMost(limit) => self.ratio().is_some_and(|ratio| ratio > limit),
            Target::RatioAtLeast(limit) => self.ratio().is_some_and(|ratio| ratio < limit),
        }
    }

    /// Returns our figure, with its range if it is a median of several.
    pub(crate) fn ours_text(&self) -> String {
        let value = self.unit.show(self.value());
        let (least, most) = self.ours.range();
        if self.pick == Pick::P99 || least >= most {
            return value;
        }
        format!("{value} ({}–{})", self.unit.number(least), self.unit.number(most))
    }

    /// Returns the name and the figure of the peer.
    pub(crate) fn peer_text(&self) -> Option<String> {
        match &self.peer {
            Peer::None => None,
            Peer::Now(name, sample) | Peer::InTurns(name, sample, _) => {
                Some(format!("{name} {}", self.unit.show(sample.median())))
            }
        }
    }

    /// Formats the row with everything that is known about it.
    pub(crate) fn line(&self) -> String {
        let column = self.column.as_ref().map(|column| format!(" [{column}]")).unwrap_or_default();
        let mut parts = vec![format!("{}{column}: {}", self.name, self.ours_text())];
        parts.extend((self.ours.count() > 1).then(|| format!("{} values", self.ours.count())));
        parts.extend(self.peer_text());
        parts.extend(self.ratio().map(|ratio| format!("ratio {}", plain(ratio))));
        let target = match self.target {
            Target::None => None,
            Target::AtMost(limit) => Some(format!("≤ {}", self.unit.show(limit))),
            Target::AtLeast(limit) => Some(format!("≥ {}", self.unit.show(limit))),
            Target::RatioAtMost(limit) => Some(format!("ratio ≤ {}", plain(limit))),
            Target::RatioAtLeast(limit) => Some(format!("ratio ≥ {}", plain(limit))),
        };
        let verdict = if self.is_missed() { ", MISSED" } else { "" };
        parts.extend(target.map(|target| format!("target {target}{verdict}")));
        parts.push(format!("load {:.1}", self.load));
        parts.join("; ")
    }
}

fn plain(value: f64) -> String {
    match value.abs() {
        v if v >= 100.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        v if v >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_held_against_its_target() {
        let row = |ours: f64| {
            Row::new("x", Unit::Seconds, Sample::of(vec![ours]))
                .peer(Peer::Now("Docker", Sample::one(10.0)))
                .target(Target::RatioAtMost(0.2))
        };
        assert!(!row(2.0).is_missed());
        assert!(row(2.1).is_missed());
        let alone = Row::new("x", Unit::Seconds, Sample::of(vec![1.0])).target(Target::RatioAtMost(1.0));
        assert!(!alone.is_missed());
    }

    #[test]
    fn a_machine_that_gets_slower_does_not_change_the_ratio_of_neighbours() {
        let (ours, theirs) = ([1.0, 1.1, 4.0, 4.4, 5.0], [2.0, 2.2, 8.0, 9.0, 10.0]);
        let row = Row::new("x", Unit::Seconds, Sample::of(ours.to_vec()));
        let ratio = row.peer(Peer::in_turns("y", &ours, &theirs)).ratio().unwrap();
        assert!((ratio - 0.5).abs() < 1e-9, "{ratio}");
    }

    #[test]
    fn the_worst_is_taken_where_p99_is_asked_for() {
        let sample = Sample::of((1..=20).map(f64::from).collect());
        let row = Row::new("x", Unit::Seconds, sample).p99().target(Target::AtMost(19.0));
        assert!(row.is_missed());
    }
}
