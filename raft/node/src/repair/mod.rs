//! What happens after damage. A damaged state is repaired in place: by `state_repair` while the
//! member runs, and by `regain` at its start. A member whose log is damaged or went back in time has
//! forgotten promises: it steps down, and is rebuilt from its peers under a new id.

use tokio::sync::mpsc;

use crate::members::admin::AdminClient;
use crate::node::context::Context;
use crate::repair::fence::Fence;
use crate::repair::step_down::StepDown;

pub(crate) mod damage;
pub(crate) mod fence;
pub(crate) mod rebuild;
pub(crate) mod regain;
mod search;
pub(crate) mod state_repair;
pub(crate) mod stateless;
pub(crate) mod step_down;
mod workspace;

/// Starts to wait for damage: then this member steps down and fences itself.
pub(crate) fn start(
    context: &Context,
    admin: &AdminClient,
    fence: Fence,
    damage_reports: mpsc::UnboundedReceiver<String>,
) {
    let step_down = StepDown { admin: admin.clone(), context: context.clone(), fence };
    tokio::spawn(step_down.run(damage_reports));
}
