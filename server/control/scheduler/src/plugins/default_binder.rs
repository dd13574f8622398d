//! DefaultBinder: binds through `pods/binding`. The manager sends the request; the row lets a
//! configuration name the plugin.

use crate::framework::{Plugin, Registration};

pub const PLUGIN: Registration = Registration {
    name: "DefaultBinder",
    points: &["bind"],
    weight: 0,
    build: |_| Ok(Box::new(DefaultBinder)),
};

struct DefaultBinder;

impl Plugin for DefaultBinder {}
