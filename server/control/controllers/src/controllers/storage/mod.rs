//! The controllers of PersistentVolumes and their claims. `docs/operate/storage.md` describes what
//! users see of them.

mod annotations;
pub(super) mod attach_detach;
pub(super) mod binder;
pub(super) mod default_class;
pub(super) mod ephemeral;
pub(super) mod expansion;
pub(super) mod local_path;
mod matching;
pub(super) mod protection;
pub(super) mod volume_phase;

use api_types::core::{PersistentVolume, PersistentVolumeClaim};

use crate::objects::Object;

type Claim<'a> = Object<'a, PersistentVolumeClaim>;
type Volume<'a> = Object<'a, PersistentVolume>;
