//! Jobs and CronJobs (batch/v1).

pub mod cron_job;
pub mod job;
mod job_indexes;
mod job_policy;
mod job_scheduling;
mod job_status;
pub mod schedule;
