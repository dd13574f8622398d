//! Clusters of real members in one process. One program for all: each links RocksDB and compiles
//! the harness.

mod cluster;
mod damage;
mod durations;
mod faults;
mod health;
mod keys;
mod leases;
mod members;
mod membership_check;
mod outcomes;
mod protocol;
mod reach;
mod relocation;
mod replication;
mod restore;
mod rollback;
mod settings;
mod slow_network;
mod snapshots;
mod state_damage;
mod stepping_down;
mod uncommitted_changes;
