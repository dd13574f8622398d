//! What single kinds and their subresources do.

mod ephemeral;
mod events;
mod evictions;
mod quotas;
mod services;
mod statuses;
mod versions;
