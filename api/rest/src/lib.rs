//! The Kubernetes API over a replicated store, generic over kinds.
//!
//! A request goes through: [`router`] → [`access`] (authentication, audit, flow control,
//! authorization) → [`handlers`] (decoding, defaulting, [`admission`], validation) → [`storage`]
//! (one command). Objects are serialized once, when they are written; reads, lists and watches pass
//! those bytes on. Controllers use the same handlers in process ([`loopback`]).
//!
//! Modules use only those below them: [`transaction`], [`router`] and [`bootstrap`] are at the
//! top, [`Api`], [`request`] and [`Status`] at the bottom.

pub mod access;
mod admission;
mod aggregation;
mod api;
mod audit;
mod authentication;
mod authorization;
pub mod bootstrap;
mod boxed;
mod config;
mod connect;
mod custom;
mod dialer;
mod discovery;
mod extension_controllers;
mod flow_control;
mod handlers;
mod healthz;
mod history;
mod idempotency;
mod identity;
pub mod loopback;
mod metrics;
mod migrations;
pub mod outbound;
pub mod quorum;
mod redaction;
mod request;
mod response;
mod router;
mod service_allocator;
mod status;
mod storage;
pub mod stored;
mod subresources;
pub mod token;
pub mod transaction;

pub use admission::settings::AdmissionSettings;
pub use api::Api;
pub use api_admission::{Chain as AdmissionChain, SERVICE_TRAFFIC};
pub use authentication::{identified, impersonated};
pub use config::{Config, HistoryOptions, git_version};
pub use identity::Identity;
pub use metrics::Metrics;
pub use request::info::plain_path;
pub use request::query::{BatchedWatch, LongQuery, PageBytes, ResumableWatch};
pub use request::request_id;
pub use response::list::ItemCount;
pub use status::{Status, StatusReason, WriteFailure};
