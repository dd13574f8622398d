//! The manager over the real API and a store of one process, in virtual time. The tests play users,
//! kubelets and drivers.

mod aggregated;
mod attachments;
mod certificates;
mod cluster;
mod custom_kinds;
mod devices;
mod endpoints;
mod failover;
mod lagging_view;
mod loops;
mod network;
mod nodes;
mod quotas;
mod roles;
mod scheduling;
mod selection;
mod stateful_sets;
mod users;
mod volumes;
mod workloads;
