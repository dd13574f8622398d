//! What single kinds and their subresources do.

mod bindings;
mod bodies;
mod encodings;
mod ephemeral;
mod events;
mod evictions;
mod features;
mod quotas;
mod ratcheting;
mod resource_metrics;
mod sample;
mod services;
mod statuses;
mod versions;
