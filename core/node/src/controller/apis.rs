//! The table of the controller's APIs. A row makes a request, its response, and their way over the
//! wire; `decisions.rs` and [`ControllerRequest::refusal`] do not compile until they know it.

use ottla_client::network::Reply;
use ottla_protocol::{ApiKey, Bytes, ErrorCode, Request, Response, Str, messages};

use crate::effect::Frame;
use crate::quorum::raft::rpc;
use crate::request::RequestContext;

/// Decodes the active controller's response to a forwarded request.
pub(super) type ResponseDecoder = fn(&Reply) -> Option<ControllerResponse>;

/// A visitor that forwards the Kafka request inside a [`ControllerRequest`] to the active
/// controller, whatever the request's type.
pub(super) trait Forward {
    /// Forwards `request` to the controller at an API version within `versions`. `read` decodes the
    /// response.
    fn send<R: Request + Send + Sync + 'static>(
        self,
        request: R,
        versions: (i16, i16),
        read: ResponseDecoder,
    );
}

/// An incoming Kafka request of any API, which can decode its body and encode its response as a
/// frame.
pub(crate) trait Received {
    /// Returns the details of who sent this request, such as the principal, client id and listener.
    fn context(&self) -> &RequestContext;
    /// Decodes the request body.
    fn read<R: Request>(&self, body: Bytes) -> Result<R, String>;
    /// Encodes `response` as the wire frame that answers this received request.
    fn frame<R: Response, L>(&self, response: &R) -> Frame<L>;
}

/// Generates the request and response enums. A row's versions are those at which a node forwards
/// its own requests.
macro_rules! apis {
    ($($(#[$doc:meta])* $name:ident($request:ident) $min:literal..=$max:literal $(by $by:ident: $kind:ty)?,)*) => {
        #[derive(Clone, Debug, PartialEq)]
        pub enum ControllerRequest {
            $($(#[$doc])* $name($($kind,)? messages::$request),)*
            /// An unused producer id, for InitProducerId.
            NextProducerId,
        }

        /// The response to the [`ControllerRequest`] of the same name.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ControllerResponse {
            $($name(<messages::$request as Request>::Response),)*
            NextProducerId(i64),
            /// The response to a [`super::ControllerEvent::Quorum`].
            Quorum(rpc::Response),
            /// The failure of any request, with nothing done, as when the metadata log failed.
            Failed(ErrorCode),
        }

        impl ControllerRequest {
            pub(crate) fn decode(api: ApiKey, request: &impl Received, body: Bytes) -> Result<Self, String> {
                match api {
                    $(ApiKey::$name => Ok(Self::$name($(request.context().$by.clone(),)? request.read(body)?)),)*
                    ApiKey::InitProducerId => Ok(Self::NextProducerId),
                    _ => Err(format!("{api} is advertised and has no handler")),
                }
            }

            /// Hands the request's message to `to`. Returns false if it has none. A principal
            /// travels in the envelope.
            pub(super) fn forward(self, to: impl Forward) -> bool {
                match self {
                    $(Self::$name(.., request) => {
                        to.send(request, ($min, $max), |reply| reply.decode().ok().map(ControllerResponse::$name));
                    })*
                    Self::NextProducerId => return false,
                }
                true
            }
        }

        impl ControllerResponse {
            /// Encodes the response as a frame; `None` for one that is not in the table.
            pub(crate) fn frame<L>(&self, request: &impl Received) -> Option<Frame<L>> {
                match self {
                    $(Self::$name(answer) => Some(request.frame(answer)),)*
                    _ => None,
                }
            }
        }
    };
}

apis! {
    /// Creates topics. Brokers also send it for topics that are created on demand.
    CreateTopics(CreateTopicsRequest) 2..=7,
    /// Deletes topics by name or id.
    DeleteTopics(DeleteTopicsRequest) 1..=6,
    /// More partitions for a topic.
    CreatePartitions(CreatePartitionsRequest) 0..=3,
    /// Changes single configuration keys (KIP-339).
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest) 0..=1,
    /// Replaces the whole configuration of a resource.
    AlterConfigs(AlterConfigsRequest) 0..=2,
    /// Finalized features (KIP-584).
    UpdateFeatures(UpdateFeaturesRequest) 0..=2,
    /// Preferred or unclean elections (KIP-460).
    ElectLeaders(ElectLeadersRequest) 0..=2,
    /// Other replicas for a partition (KIP-455).
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest) 0..=1,
    /// Reassignments under way.
    ListPartitionReassignments(ListPartitionReassignmentsRequest) 0..=0,
    /// Registers a broker (KIP-631).
    BrokerRegistration(BrokerRegistrationRequest) 0..=4,
    /// Keeps a broker's session alive.
    BrokerHeartbeat(BrokerHeartbeatRequest) 0..=2,
    /// Registers a controller (KIP-919).
    ControllerRegistration(ControllerRegistrationRequest) 0..=0,
    /// A leader changes its ISR (KIP-497).
    AlterPartition(AlterPartitionRequest) 2..=3,
    /// A block of producer ids for a broker (KIP-730).
    AllocateProducerIds(AllocateProducerIdsRequest) 0..=0,
    /// A broker is gone for good.
    UnregisterBroker(UnregisterBrokerRequest) 0..=0,
    /// A controller is gone for good.
    UnregisterController(UnregisterControllerRequest) 0..=0,
    /// Reports the log directories of a broker's replicas (KIP-858).
    AssignReplicasToDirs(AssignReplicasToDirsRequest) 0..=0,
    /// Changes client quotas (KIP-546).
    AlterClientQuotas(AlterClientQuotasRequest) 0..=1,
    /// Creates ACLs.
    CreateAcls(CreateAclsRequest) 1..=3,
    /// Deletes the ACLs that match filters.
    DeleteAcls(DeleteAclsRequest) 1..=3,
    /// Changes the SCRAM credentials of users (KIP-554).
    AlterUserScramCredentials(AlterUserScramCredentialsRequest) 0..=0,
    /// Creates a delegation token, with the requesting principal (KIP-48).
    CreateDelegationToken(CreateDelegationTokenRequest) 1..=3 by principal: Str,
    /// Renews a delegation token, with the requesting principal.
    RenewDelegationToken(RenewDelegationTokenRequest) 1..=2 by principal: Str,
    /// Changes a token's expiry time or expires it at once, with the requesting principal.
    ExpireDelegationToken(ExpireDelegationTokenRequest) 1..=2 by principal: Str,
}
