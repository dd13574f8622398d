//! CSI volumes: staged once on the node, published for each pod.

mod driver;
pub mod expansion;
mod messages;
mod published;
mod record;
pub mod registration;

pub use driver::lock;
pub use published::Published;
pub use record::{keep_unstaging, report_in_use, unpublish_all};
