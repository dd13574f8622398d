//! The router over the solo store: what clients get, status by status and header by header.

mod access;
mod addresses;
mod bootstrap;
mod contention;
mod deletes;
mod documents;
mod ephemeral;
mod events;
mod evictions;
mod health;
mod impersonation;
mod lagging;
mod protobuf;
mod reads;
mod recorded;
mod refusals;
mod server;
mod services;
mod sockets;
mod statuses;
mod tokens;
mod versions;
mod warnings;
mod watches;
mod writes;
mod yaml;
