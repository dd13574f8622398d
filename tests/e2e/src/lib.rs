//! Clusters of real processes and a small client, for the end-to-end tests and the benchmarks.

pub mod browser;
pub mod build;
pub mod client;
pub mod cluster;
pub mod docker;
pub mod etcd;
pub mod go;
pub mod golden;
pub mod kube_apiserver;
pub mod pages;
pub mod ports;
pub mod process;

pub use client::{Client, Reply};
pub use cluster::Cluster;
