//! End-to-end tests. They run side by side, so each starts its own cluster on its own ports.

#[path = "kubernetes/access_control.rs"]
mod access_control;
#[path = "operations/administration.rs"]
mod administration;
#[path = "kubernetes/admission.rs"]
mod admission;
#[path = "kubernetes/anonymous_access.rs"]
mod anonymous_access;
#[path = "operations/backups.rs"]
mod backups;
#[path = "docs/command_line.rs"]
mod command_line;
#[path = "docs/docs.rs"]
mod docs;
#[path = "docs/docs_commands.rs"]
mod docs_commands;
#[path = "store/etcd_api.rs"]
mod etcd_api;
#[path = "store/etcd_snapshot.rs"]
mod etcd_snapshot;
#[path = "store/etcdctl.rs"]
mod etcdctl;
#[path = "kubernetes/golden.rs"]
mod golden;
#[path = "store/grants.rs"]
mod grants;
#[path = "store/grpc.rs"]
mod grpc;
#[path = "store/grpc_examples.rs"]
mod grpc_examples;
#[path = "kubernetes/helm.rs"]
mod helm;
#[path = "kubernetes/informer.rs"]
mod informer;
#[path = "store/kube_apiserver.rs"]
mod kube_apiserver;
#[path = "kubernetes/kubectl.rs"]
mod kubectl;
#[path = "store/locks.rs"]
mod locks;
#[path = "operations/members.rs"]
mod members;
#[path = "operations/new_fields.rs"]
mod new_fields;
#[path = "operations/observe.rs"]
mod observe;
#[path = "operations/outages.rs"]
mod outages;
#[path = "operations/page.rs"]
mod page;
#[path = "operations/page_limits.rs"]
mod page_limits;
#[path = "operations/pod_security.rs"]
mod pod_security;
#[path = "store/recipes.rs"]
mod recipes;
#[path = "operations/relocation.rs"]
mod relocation;
#[path = "kubernetes/request_size.rs"]
mod request_size;
#[path = "operations/retries.rs"]
mod retries;
#[path = "kubernetes/rollout.rs"]
mod rollout;
#[path = "operations/rotation.rs"]
mod rotation;
#[path = "operations/service.rs"]
mod service;
#[path = "operations/snapshot.rs"]
mod snapshot;
#[path = "kubernetes/tokens.rs"]
mod tokens;
#[path = "operations/traces.rs"]
mod traces;
#[path = "store/transactions.rs"]
mod transactions;
#[path = "operations/trust.rs"]
mod trust;
#[path = "operations/upgrade.rs"]
mod upgrade;
#[path = "operations/views.rs"]
mod views;
