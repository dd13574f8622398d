//! The router over the solo store: what clients get, status by status and header by header.

mod access;
mod bootstrap;
mod contention;
mod custom_resources;
mod deletes;
mod documents;
mod extensions;
mod health;
mod history;
mod kinds;
mod lagging;
mod limits;
mod list_forms;
mod migrations;
mod protobuf;
mod reads;
mod recorded;
mod refusals;
mod request_ids;
mod server;
mod sockets;
mod transactions;
mod warnings;
mod watches;
mod writes;
mod yaml;
