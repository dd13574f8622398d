//! No value of any field makes a node's planners panic, in a build where overflow does.

mod extremes;
mod network;
mod pods;
