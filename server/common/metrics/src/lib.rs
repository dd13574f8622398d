//! Prometheus metrics that masters, nodes and front doors share: those of the process, the route,
//! and a port for it.

pub mod port;
pub mod process;
pub mod routes;
