//! The black-box test: a cluster of real processes, clients that record what they see, faults on a
//! seeded schedule, and checkers of the records. In the spirit of Jepsen and of etcd's robustness
//! tests.
//!
//! Invariants:
//!
//! - A client records a call before it sends it, and its end after it has the answer, by one
//!   monotonic clock. A call whose outcome is uncertain ends as *info*: it may have happened, or
//!   happen later.
//! - A seed fixes the schedule of faults and every choice of the clients. It does not fix how
//!   processes interleave: a failing seed makes a failure likelier, the history proves it.
//! - A checker that cannot decide within its time limit has failed. A round that checked nothing
//!   has failed too.
//! - A new workload, nemesis or checker is one file and one row in its registry.
//!
//! [`common`] holds what is recorded; [`cluster`] runs masters and makes faults possible; [`round`]
//! is what nemeses and workloads act on; [`runner`] puts all of them together.

pub mod checkers;
pub mod cluster;
pub mod common;
pub mod faults_only;
pub mod front_door;
pub mod lasting;
pub mod nemeses;
pub mod planted;
pub mod program;
pub mod progress;
pub mod report;
pub mod round;
pub mod runner;
pub mod schedule;
pub mod status_poller;
pub mod supervisor;
pub mod waits;
pub mod workloads;
