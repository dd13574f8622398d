//! `trireme.v1.Maintenance`: backups, compaction, state hashes.

use std::sync::Arc;

use api_memory::MemoryStage;
use api_proto::v1;
use futures::stream::BoxStream;
use raft_node::Node;
use raft_state::store::{ReadLevel, Store};
use raft_state::{Command, Outcome};
use tonic::{Request, Response, Status};
use trireme_backup::BackupSource;

use crate::deadline::deadline;
use crate::request_body::account;
use crate::rest_call::no_room;
use crate::{audit, backup, join, response_body, status};

pub(super) struct Service {
    node: Arc<Node>,
    source: BackupSource,
}

impl Service {
    pub(super) fn new(node: Arc<Node>, source: BackupSource) -> Self {
        Self { node, source }
    }
}

#[tonic::async_trait]
impl v1::maintenance_server::Maintenance for Service {
    type BackupStream = BoxStream<'static, Result<v1::BackupChunk, Status>>;

    async fn backup(
        &self,
        request: Request<v1::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        if !request.get_ref().passphrase.is_empty() {
            audit::annotate("keys", "secrets.key");
            join::require_certified_administrator(&request, "a backup with the keys of Secrets")?;
        }

        let until = deadline(request.metadata());
        let room = account(request.extensions())
            .reserve(MemoryStage::Data, backup::AHEAD_BYTES, until)
            .await
            .map_err(no_room)?;

        let read = self.node.read(ReadLevel::Linearizable, until).await;
        let snapshot = read.map_err(|error| status::from_read_error(&error))?;
        let history = if request.get_ref().history { self.node.history_table() } else { None };
        let chunks = backup::stream(&self.source, snapshot, history, request.get_ref())?;
        Ok(response_body::paced(response_body::stream(chunks), room))
    }

    async fn compact(
        &self,
        request: Request<v1::CompactRequest>,
    ) -> Result<Response<v1::CompactResponse>, Status> {
        let until = deadline(request.metadata());
        let revision = request.into_inner().revision;
        let proposed = self.node.propose(vec![Command::Compact { revision }], until).await;
        match proposed.map_err(|error| status::from_propose_error(&error))?.into_iter().next() {
            Some(Outcome::Compacted { revision: floor }) => {
                Ok(Response::new(v1::CompactResponse { floor }))
            }
            Some(Outcome::Refused(refusal)) => Err(status::refused(&refusal)),
            other => {
                Err(Status::internal(format!("unexpected outcome of a compaction: {other:?}")))
            }
        }
    }

    async fn hash(
        &self,
        _: Request<v1::HashRequest>,
    ) -> Result<Response<v1::HashResponse>, Status> {
        let hash = self.node.state_hash();
        Ok(Response::new(v1::HashResponse {
            member: self.node.id(),
            applied_index: hash.index,
            revision: hash.revision,
            hash: hash.hash.to_be_bytes().to_vec().into(),
        }))
    }
}
