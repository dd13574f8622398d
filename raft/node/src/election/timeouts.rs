//! The timeouts in force. They follow the measured round trips and syncs;
//! `docs/decisions/raft/elections-and-heartbeats.md` has the reasons. They decide only when a
//! member acts: the correctness of reads and writes never depends on them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_proto::peer as pb;
use tokio::time::Instant;

use crate::config::Timing;
use crate::storage::log::pending_writes::PendingWrites;

/// Limit for one call to another member: several long round trips with a lost packet. Callers give
/// up sooner when the leader changes.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// The shortest election timeout, in heartbeats: two in a row may be lost.
const ELECTION_HEARTBEATS: u32 = 4;

/// A longer round trip or sync is a fault, and counts as this long.
const SAMPLE_MAX: Duration = Duration::from_secs(1);

/// A leader's longest silence lengthens the election timeout, and fades over this time. Loss and
/// overload come in bursts that are seconds apart.
const SILENCE_MEMORY_S: u64 = 30;

/// A scheduling delay excuses late answers for this long.
const SCHEDULING_MEMORY_S: u64 = 3;

/// Failed elections stretch a round to this many times its length at most, so that a healed cluster
/// does not wait long.
const BACKOFF_MAX: u32 = 8;

/// Clients are sent elsewhere when an election is overdue by this time. Shorter gaps cost them less
/// than moving does.
const OVERDUE: Duration = Duration::from_secs(2);

/// A starting member waits at least this long for a silent peer: a few lost packets, and less than
/// an election of etcd.
const WITNESS_WAIT_MIN: Duration = Duration::from_secs(1);

/// The kernel repeats a lost SYN after this time.
const SYN_REPEAT: Duration = Duration::from_secs(1);

/// The longest recent delay, fading over `MEMORY_S` seconds.
#[derive(Default)]
struct Peak<const MEMORY_S: u64>(Option<(Duration, Instant)>);

impl<const MEMORY_S: u64> Peak<MEMORY_S> {
    fn get(&self) -> Duration {
        let Some((delay, at)) = self.0 else { return Duration::ZERO };
        let memory = Duration::from_secs(MEMORY_S);
        delay.mul_f64(memory.saturating_sub(at.elapsed()).div_duration_f64(memory))
    }

    fn record(&mut self, delay: Duration) {
        if delay > self.get() {
            self.0 = Some((delay, Instant::now()));
        }
    }
}

#[derive(Default)]
struct Measured {
    /// The round trip that this member needs to reach a quorum.
    round_trip: Duration,
    /// The longest round trip of any link that this member uses.
    longest_round_trip: Duration,
    /// The longest TCP handshake: the only round trip that is known before there is a leader.
    longest_dial: Duration,
    /// The time between two messages of one leader.
    silence: Peak<SILENCE_MEMORY_S>,
    /// How late the timers of this process fire.
    scheduling_delay: Peak<SCHEDULING_MEMORY_S>,
}

/// What this member has measured, and the timeouts that follow from it.
#[derive(Default)]
pub(crate) struct Timeouts {
    pub(crate) timing: Timing,
    pub(crate) writes: Arc<PendingWrites>,
    measured: Mutex<Measured>,
}

impl Timeouts {
    pub(crate) fn new(timing: Timing, writes: Arc<PendingWrites>) -> Self {
        Self { timing, writes, measured: Mutex::default() }
    }

    /// Sets the round trip that this member needs to reach a quorum, and the longest of any link
    /// that it uses.
    pub(crate) fn set_round_trips(&self, quorum: Duration, longest: Duration) {
        let mut measured = self.measured.lock();
        measured.round_trip = quorum.min(SAMPLE_MAX);
        measured.longest_round_trip = longest.min(SAMPLE_MAX);
    }

    /// Records how long a peer's machine took to accept a connection. A handshake with a repeated
    /// SYN, as at the end of a partition, says nothing about the distance.
    pub(crate) fn record_dial(&self, took: Duration) {
        if took < SYN_REPEAT {
            let mut measured = self.measured.lock();
            measured.longest_dial = measured.longest_dial.max(took);
        }
    }

    /// How long a starting member waits for silent peers, which may be witnesses: they may know
    /// that it had stored more than its disk shows. TCP, TLS and the request take three round
    /// trips, and a lost packet two more.
    pub(crate) fn witness_wait(&self) -> Duration {
        WITNESS_WAIT_MIN.max(self.measured.lock().longest_dial * 5)
    }

    /// Records the time between two messages of one leader. The cap keeps a failover on a bad LAN
    /// below a second.
    pub(crate) fn record_silence(&self, silence: Duration) {
        self.measured.lock().silence.record(silence.min(self.timing.heartbeat * 3));
    }

    /// Records how late a timer of this process fired.
    pub(crate) fn record_scheduling_delay(&self, delay: Duration) {
        self.measured.lock().scheduling_delay.record(delay.min(self.timing.heartbeat * 3));
    }

    pub(crate) fn scheduling_delay(&self) -> Duration {
        self.measured.lock().scheduling_delay.get()
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.measured.lock().round_trip
    }

    /// How long the latest write of the log took.
    pub(crate) fn sync_time(&self) -> Duration {
        self.writes.latest().min(SAMPLE_MAX)
    }

    /// How long a leader may be silent. TCP needs up to two round trips to replace a lost
    /// heartbeat.
    pub(crate) fn election(&self) -> Duration {
        let measured = self.measured.lock();
        let by_distance = self.timing.heartbeat * ELECTION_HEARTBEATS + measured.round_trip * 2;
        self.timing.election.unwrap_or(by_distance.max(measured.silence.get() * 2))
    }

    /// How long after a leader's last message a follower refuses pre-votes. It ends before the
    /// first candidate asks.
    pub(crate) fn lease(&self) -> Duration {
        self.election() * 3 / 4
    }

    /// How long a round of votes may take after this many failed ones. The candidate syncs its
    /// vote, and then the voters do.
    pub(crate) fn round(&self, failures: u32) -> Duration {
        (self.lease() + self.sync_time() * 2) * failures.saturating_add(1).min(BACKOFF_MAX)
    }

    /// How long a member may be without a quorum before it says so. By then a leader has stopped
    /// logging writes.
    pub(crate) fn quorum_loss(&self) -> Duration {
        (self.election() + self.round(0) + OVERDUE).max(self.timing.write_lease())
    }

    /// How long a small packet may stay unacknowledged after TCP has repeated it.
    pub(crate) fn retransmission(&self) -> Duration {
        self.lease() + self.measured.lock().longest_round_trip * 5
    }

    /// What `cluster status` and the metrics show.
    pub(crate) fn to_pb(&self) -> pb::MemberTiming {
        pb::MemberTiming {
            round_trip_us: micros(self.round_trip()),
            sync_us: micros(self.writes.latest()),
            heartbeat_interval_us: micros(self.timing.heartbeat),
            election_timeout_us: micros(self.election()),
            leader_priority: self.timing.leader_priority,
        }
    }
}

/// A duration as the peer protocol has it.
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn the_election_timeout_follows_the_link_unless_it_is_set() {
        // The flag, round trip, longest silence, and the timeout.
        for (flag, round_trip, silence, expected) in [
            (None, 0, 80, 320),
            (None, 60, 80, 440),
            (None, 300, 600, 920),
            (None, 0, 180, 360),
            (None, 0, 9000, 480),
            (Some(500), 300, 600, 500),
        ] {
            let timing = Timing { election: flag.map(Duration::from_millis), ..Timing::default() };
            let timeouts = Timeouts::new(timing, Arc::default());
            timeouts.set_round_trips(MS * round_trip, MS * round_trip);
            timeouts.record_silence(MS * silence);
            assert_eq!(timeouts.election(), MS * expected, "{flag:?}, {round_trip}, {silence}");
        }
    }

    #[test]
    fn a_distant_peer_lengthens_the_wait_for_witnesses_and_a_lost_syn_does_not() {
        let timeouts = Timeouts::default();
        for (dial, expected) in [(1, 1000), (1020, 1000), (300, 1500), (1, 1500)] {
            timeouts.record_dial(MS * dial);
            assert_eq!(timeouts.witness_wait(), MS * expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silence_is_forgotten() {
        let timeouts = Timeouts::default();
        timeouts.record_silence(MS * 240);
        tokio::time::advance(Duration::from_secs(SILENCE_MEMORY_S / 2)).await;
        assert_eq!(timeouts.election(), MS * 320);
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_grows_with_the_sync_and_with_each_failure() {
        let timeouts = Timeouts::default();
        assert_eq!(
            [0, 1, 2, 99].map(|failures| timeouts.round(failures).as_millis()),
            [240, 480, 720, 1920]
        );
        let ticket = timeouts.writes.begin();
        tokio::time::advance(MS * 500).await;
        timeouts.writes.end(ticket);
        assert_eq!(timeouts.round(0), MS * 1240);
    }
}
