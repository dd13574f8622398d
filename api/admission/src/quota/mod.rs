//! ResourceQuota: what an object uses of a quota, and whether a write fits into it. Admission and
//! the quota controller both count with these functions.

mod charge;
mod coverage;
mod pod_usage;
mod scopes;
mod usage;

pub use api_kinds::pod::requests::Resources;
pub use charge::{Account, Demand, Write};
pub(crate) use coverage::check_coverage;
pub use pod_usage::abandoned_at_us;
pub use usage::{Usage, counts, depends_on_content};
