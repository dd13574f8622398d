//! Priority and fairness: a FlowSchema gives a request its priority level and its flow. Each level
//! has a share of the member's seats, and queues that let its flows take turns.

pub(crate) mod configuration;
pub(crate) mod defaults;
pub(crate) mod flow_schema;
pub(crate) mod queue_set;
pub(crate) mod seat;
