//! Calls of the `Cluster` service: status and membership.

use api_proto::v1;
use api_proto::v1::cluster_client::ClusterClient;
use tonic::Request;

use crate::channel::Channel;
use crate::masters::RetryPolicy;
use crate::{Client, Error};

fn cluster(channel: Channel) -> ClusterClient<Channel> {
    ClusterClient::new(channel)
}

impl Client {
    /// The status of every member, as the leader reports it.
    ///
    /// # Errors
    /// When no master answers, or there is no leader.
    pub async fn cluster_status(&self) -> Result<v1::ClusterStatusResponse, Error> {
        let send = |channel, request| async move { cluster(channel).status(request).await };
        self.masters.call(RetryPolicy::Read, v1::ClusterStatusRequest {}, send).await
    }

    /// Makes a token that lets its bearer join. An unused token expires, so the call is repeated
    /// after any failure.
    ///
    /// # Errors
    /// When no master answers.
    pub async fn create_token(
        &self,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Error> {
        let send = |channel, request| async move { cluster(channel).create_token(request).await };
        self.masters.call(RetryPolicy::Always, request, send).await
    }

    /// Revokes certificates. Returns a note about masters that may not enforce the revocation, or
    /// an empty one when all do.
    ///
    /// # Errors
    /// When a serial number is invalid, or no master answers.
    pub async fn revoke(&self, request: v1::RevokeRequest) -> Result<String, Error> {
        let send = |channel, request| async move { cluster(channel).revoke(request).await };
        Ok(self.masters.call(RetryPolicy::Always, request, send).await?.note)
    }

    /// The revocations that are in force.
    ///
    /// # Errors
    /// When no master answers, or there is no leader.
    pub async fn revocations(&self) -> Result<Vec<v1::Revocation>, Error> {
        let send =
            |channel, request| async move { cluster(channel).list_revocations(request).await };
        let request = v1::ListRevocationsRequest {};
        Ok(self.masters.call(RetryPolicy::Read, request, send).await?.revocations)
    }

    /// Makes a demoted master a voter again. Returns a note about what the promotion waits for, or
    /// an empty one when the master votes.
    ///
    /// # Errors
    /// When there is no such member, or it may not vote.
    pub async fn promote(&self, member: &str) -> Result<String, Error> {
        let send =
            |channel, request: Request<_>| async move { cluster(channel).promote(request).await };
        Ok(self.masters.call(RetryPolicy::Always, member_request(member), send).await?.note)
    }

    /// Takes a master's vote away. The master continues to serve.
    ///
    /// # Errors
    /// When there is no such member, or the cluster could not continue without its vote.
    pub async fn demote(&self, member: &str) -> Result<String, Error> {
        let send =
            |channel, request: Request<_>| async move { cluster(channel).demote(request).await };
        Ok(self.masters.call(RetryPolicy::Always, member_request(member), send).await?.note)
    }

    /// Removes a member permanently.
    ///
    /// # Errors
    /// When there is no such member, or the cluster could not continue without it.
    pub async fn remove(&self, member: &str) -> Result<String, Error> {
        let send =
            |channel, request: Request<_>| async move { cluster(channel).remove(request).await };
        Ok(self.masters.call(RetryPolicy::Always, member_request(member), send).await?.note)
    }

    /// Hands leadership to a member, and waits until it leads.
    ///
    /// # Errors
    /// When there is no such member, or it does not vote or answer.
    pub async fn transfer_leadership(&self, member: &str) -> Result<String, Error> {
        let send = |channel, request: Request<_>| async move {
            cluster(channel).transfer_leadership(request).await
        };
        Ok(self.masters.call(RetryPolicy::Always, member_request(member), send).await?.note)
    }
}

/// These requests can always be retried: each names the role that a member should have, not a
/// change.
fn member_request(member: &str) -> v1::MemberRequest {
    v1::MemberRequest { member: member.to_owned() }
}
