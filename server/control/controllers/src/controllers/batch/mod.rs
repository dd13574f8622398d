//! The controllers of Jobs and CronJobs, and the one that deletes finished Jobs.

pub(super) mod cron_job;
pub(super) mod job;
pub(super) mod ttl_after_finished;
