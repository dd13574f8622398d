//! The typed client of `trireme.v1`, for the command line, tests and other programs.
//!
//! It knows several masters, uses one of them, and leaves it when it fails, falls silent or has no
//! leader. Reads, lists and watches continue at another master where they stopped, within the
//! caller's deadline. Each write has a request id, and is retried with it. The log goes to
//! `tracing`.
//!
//! Invariants:
//! - no write is applied twice while the cluster remembers its id;
//! - a list is of one revision, a watch has neither gaps nor repetitions, however many masters they
//!   went through;
//! - every call ends by its deadline; watches have none, and end when they are dropped.
//!
//! ```no_run
//! # async fn example() -> Result<(), api_client::Error> {
//! let client = api_client::Config::from_environment()?.connect()?;
//! let revision = client.with_timeout(std::time::Duration::from_secs(5)).put("greeting", "hello").await?;
//! let changes = client.watch("greeting", Some(revision)).next().await?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::lock`] holds a lock, and [`Client::campaign`] leads an election. A [`Session`] holds
//! several with one lease. [`Client::lead`] campaigns again after each loss.
//!
//! [`Client::transact`] writes objects and keys together, and [`Client::atomically`] repeats that
//! until its reads are unchanged. A [`Mirror`] is a cache that shows only whole transactions.

#![warn(missing_docs)]

mod certificates;
mod channel;
mod cluster;
mod config;
mod election;
mod error;
mod freshness;
mod leadership;
mod level;
mod list;
mod lock;
mod lock_queue;
mod maintenance;
mod masters;
mod mirror;
mod objects;
mod session;
mod store;
mod store_service;
mod text_file;
mod transactions;
mod unverified_tls;
mod watch;

pub use api_proto::v1;
pub use bytes::Bytes;
pub use certificates::Tls;
pub use config::{Config, Options, Token};
pub use election::LeaderWatch;
pub use error::Error;
pub use freshness::Freshness;
pub use leadership::Leadership;
pub use level::Level;
pub use list::List;
pub use lock::Lock;
pub use maintenance::Backup;
pub use masters::Client;
pub use mirror::{Change, Changes, Mirror, Update, View};
pub use objects::ObjectWatch;
pub use session::Session;
pub use transactions::{Transaction, condition, write};
pub use unverified_tls::{probe_tls, unverified_tls};
pub use watch::Watch;
