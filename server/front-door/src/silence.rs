//! Silence detection: a master loses its connections early when two witnesses agree that it hangs.
//!
//! The front door asks each master how long the leader has not heard the members. A master answers
//! only after a consistent read, so one that is paused or cut off from its peers is late: that is
//! the first witness. Another master's report is the second. Either alone can be wrong: a master
//! with too many requests is late, and a leader may not hear a master that still serves.
//!
//! A refusal is not silence. A master that stops refuses probes while it drains its connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_json::Value;
use tokio::time::{Instant, sleep_until};
use trireme_net::readiness::Probe;

use crate::backend::Backend;

/// How often each master is asked while the front door has clients. A client waits for up to this
/// and the patience.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// The interval while a master with clients is late, so that the second witness adds little time.
const HURRIED_INTERVAL: Duration = Duration::from_millis(100);
/// A master is late after this. It is longer than an election on a LAN, which delays all of them.
const LATE_AFTER: Duration = Duration::from_secs(1);
/// A question is asked again after this, on a new connection. A master waits longer for a leader.
const ANSWER_LIMIT: Duration = Duration::from_secs(6);

/// How long both witnesses must agree on a LAN: four times a pause that no client should notice.
const PATIENCE_MIN: Duration = Duration::from_secs(2);
/// On slow links and under load, they must agree for this many answers or election timeouts.
const PATIENCE_FACTOR: u32 = 4;

/// What a master has learned from the leader.
#[derive(Clone)]
pub(crate) struct Report {
    /// The id of the master that answers.
    id: u64,
    election_timeout: Duration,
    /// Each member's id, and how long the leader has not heard it.
    silences: Vec<(u64, Duration)>,
}

impl Report {
    fn parse(json: &[u8]) -> Option<Self> {
        let report: Value = api_json::from_slice(json).ok()?;
        let duration = |milliseconds: &Value| milliseconds.as_u64().map(Duration::from_millis);
        let silence = |member: &Value| {
            Some((member["id"].as_u64()?, duration(&member["silentMilliseconds"])?))
        };
        Some(Self {
            id: report["id"].as_u64()?,
            election_timeout: duration(&report["electionTimeoutMilliseconds"])?,
            silences: report["members"].as_array()?.iter().filter_map(silence).collect(),
        })
    }

    /// How long the leader has not heard a member other than the one that answers.
    fn silence_of(&self, member: u64) -> Option<Duration> {
        let found = self.silences.iter().find(|(id, _)| *id == member && *id != self.id);
        found.map(|(_, silence)| *silence)
    }
}

/// Asks a master for a report. Tests replace the real probe.
pub(crate) trait Reporter {
    /// `None` after a refusal, after [`ANSWER_LIMIT`], and from a master of 0.6.0.
    async fn report(&mut self) -> Option<Report>;
}

impl Reporter for Probe {
    async fn report(&mut self) -> Option<Report> {
        Report::parse(&self.get("/trireme/masters?silence", ANSWER_LIMIT).await?)
    }
}

/// How a master answers the front door's questions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Responsiveness {
    /// Its id in its last report.
    id: Option<u64>,
    /// How long its last report took.
    answer_time: Duration,
    /// When the oldest question that is still open was asked.
    asked_at: Option<Instant>,
}

impl Responsiveness {
    fn waited(&self) -> Duration {
        self.asked_at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    pub(crate) fn is_late(&self) -> bool {
        self.waited() >= LATE_AFTER
    }
}

/// Asks a master until it has left the cluster, and acts on its reports about `backends`.
pub(crate) async fn keep_asking(
    backend: Arc<Backend>,
    mut reporter: impl Reporter,
    backends: impl Fn() -> Vec<Arc<Backend>>,
) {
    let has_clients = |backend: &Arc<Backend>| backend.connections.load(Ordering::Relaxed) > 0;
    while !backend.gone.load(Ordering::Relaxed) {
        let begun = Instant::now();
        let known = *backend.responsiveness.lock();
        let is_needed =
            known.id.is_none() || known.asked_at.is_some() || backends().iter().any(has_clients);
        if is_needed && let Some(report) = ask(&backend, &mut reporter).await {
            close_silent(&backends(), &backend, &report);
        }

        let is_suspect =
            |other: &Arc<Backend>| has_clients(other) && other.responsiveness.lock().is_late();
        let is_hurried = backends().iter().any(is_suspect);
        sleep_until(begun + if is_hurried { HURRIED_INTERVAL } else { ASK_INTERVAL }).await;
    }
}

async fn ask(backend: &Backend, reporter: &mut impl Reporter) -> Option<Report> {
    let begun = Instant::now();
    backend.responsiveness.lock().asked_at.get_or_insert(begun);
    let report = reporter.report().await;

    let mut known = backend.responsiveness.lock();
    if begun.elapsed() < ANSWER_LIMIT {
        known.asked_at = None;
    }
    if let Some(report) = &report {
        known.id = Some(report.id);
        known.answer_time = begun.elapsed();
    }
    report
}

/// Closes the connections of the masters that both witnesses find silent. Their clients have a
/// master to go to, because `witness` has just served a read.
fn close_silent(backends: &[Arc<Backend>], witness: &Backend, report: &Report) {
    if !witness.ready.load(Ordering::Relaxed) {
        return;
    }
    let usual = witness.responsiveness.lock().answer_time.max(report.election_timeout);

    for backend in backends {
        let known = *backend.responsiveness.lock();
        let Some(unheard) = known.id.and_then(|id| report.silence_of(id)) else { continue };
        let patience = PATIENCE_MIN.max(PATIENCE_FACTOR * usual.max(known.answer_time));
        if known.waited().min(unheard) >= patience {
            backend.close_connections("neither the front door nor the leader hears it");
        }
    }
}

#[cfg(test)]
mod tests {
    use api_http::Address;
    use futures::FutureExt;
    use parking_lot::Mutex;
    use tokio::time::sleep;

    use super::*;
    use crate::backend::order;

    const FOREVER: Duration = Duration::MAX;
    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// Two masters, of which the first has a client, and a fault that begins at 10.01 s.
    #[derive(Clone, Copy)]
    struct Scenario {
        answer_time: Duration,
        election_timeout: Duration,
        /// How long the first master, and how long the second, does not answer the front door.
        hangs: [Duration; 2],
        /// The first master refuses questions instead.
        refuses: bool,
        /// When the leader begins to miss the first master, and when it hears it again.
        unheard: (Duration, Duration),
        is_other_ready: bool,
    }

    const PAUSE: Scenario = Scenario {
        answer_time: ms(1),
        election_timeout: ms(400),
        hangs: [FOREVER, Duration::ZERO],
        refuses: false,
        unheard: (Duration::ZERO, FOREVER),
        is_other_ready: true,
    };

    struct Master {
        index: usize,
        scenario: Scenario,
        fault: Instant,
        questions: Arc<Mutex<usize>>,
    }

    impl Reporter for Master {
        async fn report(&mut self) -> Option<Report> {
            *self.questions.lock() += 1;
            let Scenario { answer_time, election_timeout, hangs, refuses, unheard, .. } =
                self.scenario;
            if Instant::now() >= self.fault {
                if refuses && self.index == 0 {
                    return None;
                }
                let left = hangs[self.index].saturating_sub(self.fault.elapsed());
                sleep(left.min(ANSWER_LIMIT)).await;
                if left >= ANSWER_LIMIT {
                    return None;
                }
            }
            sleep(answer_time).await;

            let age = self.fault.elapsed();
            let silence = if age < unheard.1 { age.saturating_sub(unheard.0) } else { ms(0) };
            let silences = vec![(0, silence), (1, ms(0))];
            Some(Report { id: self.index as u64, election_timeout, silences })
        }
    }

    /// Returns the masters, and the number of questions to both.
    fn start(scenario: Scenario, clients: usize) -> (Vec<Arc<Backend>>, Arc<Mutex<usize>>) {
        let backends = Vec::from([1, 2].map(|port| Backend::new(Address::new("127.0.0.1", port))));
        backends[0].connections.store(clients, Ordering::Relaxed);
        backends[0].ready.store(true, Ordering::Relaxed);
        backends[1].ready.store(scenario.is_other_ready, Ordering::Relaxed);

        let fault = Instant::now() + ms(10_010);
        let questions = Arc::default();
        for (index, backend) in backends.iter().enumerate() {
            let master = Master { index, scenario, fault, questions: Arc::clone(&questions) };
            let all = backends.clone();
            tokio::spawn(keep_asking(backend.clone(), master, move || all.clone()));
        }
        (backends, questions)
    }

    /// The tenths of a second from the fault until the first master loses its client.
    async fn closed_after(scenario: Scenario) -> Option<u32> {
        let (backends, _) = start(scenario, 1);
        let mut closed = backends.iter().map(|backend| Box::pin(backend.close.notified()));
        let (mut first, second) = (closed.next().unwrap(), closed.next().unwrap());
        sleep(ms(10_010)).await;

        let mut found = None;
        for tenths in 0..200 {
            if found.is_none() && first.as_mut().now_or_never().is_some() {
                found = Some(tenths);
            }
            sleep(ms(100)).await;
        }
        assert_eq!(second.now_or_never(), None, "the master that serves lost its clients");
        found
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_loses_its_clients_when_both_witnesses_agree() {
        for (name, scenario, expected) in [
            ("a follower hangs", PAUSE, 25..=26),
            (
                "the leader hangs, and an election takes a second",
                Scenario { hangs: [FOREVER, ms(1000)], unheard: (ms(1000), FOREVER), ..PAUSE },
                30..=31,
            ),
            ("slow answers", Scenario { answer_time: ms(1200), ..PAUSE }, 48..=75),
            ("slow elections", Scenario { election_timeout: ms(1000), ..PAUSE }, 45..=46),
        ] {
            let tenths = closed_after(scenario).await;
            assert!(tenths.is_some_and(|tenths| expected.contains(&tenths)), "{name}: {tenths:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_keeps_its_clients_with_one_witness() {
        let short = |time| Scenario { hangs: [time, ms(0)], unheard: (ms(0), time), ..PAUSE };
        for (name, scenario) in [
            ("the leader hears it", Scenario { unheard: (ms(0), ms(0)), ..PAUSE }),
            ("it answers the front door", Scenario { hangs: [ms(0); 2], ..PAUSE }),
            ("it stops in an orderly way", Scenario { refuses: true, ..PAUSE }),
            ("a pause of 0.5 s", short(ms(500))),
            ("a pause of 1.9 s", short(ms(1900))),
            ("no master has a leader", Scenario { hangs: [FOREVER; 2], ..PAUSE }),
            (
                "a long election",
                Scenario { hangs: [ms(5000); 2], unheard: (ms(0), ms(0)), ..PAUSE },
            ),
            ("all are overloaded", Scenario { answer_time: ms(1500), ..short(ms(3500)) }),
            ("no other master is ready", Scenario { is_other_ready: false, ..PAUSE }),
        ] {
            assert_eq!(closed_after(scenario).await, None, "{name}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_master_gets_no_new_clients_until_it_answers() {
        let (backends, _) = start(Scenario { hangs: [ms(9000), ms(0)], ..PAUSE }, 0);
        backends[1].connections.store(5, Ordering::Relaxed);
        let begun = Instant::now();
        for (at_ms, port) in [(10_000, 1), (12_000, 2), (16_800, 2), (20_000, 1)] {
            sleep_until(begun + ms(at_ms)).await;
            assert_eq!(order(&backends)[0].address.port, port, "at {at_ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_questions_do_not_grow_with_the_clients() {
        for (clients, expected) in [(0, 2), (1, 20), (1000, 20)] {
            let (_, questions) = start(PAUSE, clients);
            sleep(ms(4900)).await;
            assert_eq!(*questions.lock(), expected, "{clients} clients");
        }
    }

    #[test]
    fn a_report_is_read_and_a_list_of_masters_is_none() {
        let report = br#"{"id": 1, "electionTimeoutMilliseconds": 400, "members": [
            {"id": 1, "silentMilliseconds": 5}, {"id": 2, "silentMilliseconds": 2100}]}"#;
        let report = Report::parse(report).unwrap();
        assert_eq!(report.election_timeout, ms(400));
        assert_eq!([1, 2, 3].map(|id| report.silence_of(id)), [None, Some(ms(2100)), None]);
        assert!(Report::parse(br#"["m1:6443"]"#).is_none());
    }
}
