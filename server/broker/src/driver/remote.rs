//! The remote store's interface to its node.

use std::sync::Arc;

use ottla_base::ids::ShardId;
use ottla_node::broker::{Message, ShardEvent};
use ottla_node::controller::{ControllerEvent, ControllerRequest};
use ottla_node::coordinator::Token;
use ottla_node::metadata::Published;
use ottla_node::remote::StoreResponse;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::AlterPartitionReassignmentsRequest;

use super::Driver;
use crate::remote::Cluster;
use crate::store::Durable;

impl<S: Durable> Cluster for Driver<S> {
    fn metadata(&self) -> Option<Arc<Published>> {
        Some(self.published()).filter(|published| self.identity.is_let_in(&published.image))
    }

    fn ask_controller(&self, request: AlterPartitionReassignmentsRequest) {
        self.tell(Message::Controller(ControllerEvent::Request {
            // No connection gets the response: the outcome shows in the metadata.
            token: Token {
                connection: self.connections.allocate_id(),
                request: 0,
            },
            context: RequestContext::anonymous(self.config.inter_broker_listener_name.as_str(), ""),
            request: Box::new(ControllerRequest::AlterPartitionReassignments(request)),
            version: None,
        }));
    }

    fn report(&self, problem: Option<String>) {
        self.tell(Message::Shard(
            ShardId(0),
            ShardEvent::Stored(Box::new(StoreResponse::Checked(problem))),
        ));
    }
}
