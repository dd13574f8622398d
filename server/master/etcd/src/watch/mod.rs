//! The service `etcdserverpb.Watch`: one stream carries many watches.
//!
//! A member follows its store's events once, in the [`hub::WatchHub`], and passes each to the
//! synced watches that it matches. As in etcd, a watch that starts in the past, or whose stream is
//! slow, is unsynced: it reads the history by itself ([`catch_up`]), until it reaches the hub's
//! position. Responses wait in the [`send_queue::SendQueue`] of their stream, as references to
//! events that are encoded when the client reads them.

mod catch_up;
mod hub;
mod index;
mod send_queue;
mod stream;
mod watcher;

pub(crate) use hub::WatchHub;
