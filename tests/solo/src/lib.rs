//! A store of one process without replication, for the tests of the layers above it.

mod events;
mod follower;
mod history_image;
mod keyring;
mod store;

pub use events::event;
pub use follower::FollowerStore;
pub use history_image::HistoryImage;
pub use keyring::TestKeyring;
pub use store::Solo;
