//! Topics and cluster-wide policies.

use super::rows::*;

keys! { KEYS: Broker, internal = false;
    /// Plugin that may veto changes of configuration.
    "alter.config.policy.class.name" Class = null, Any, Low, ReadOnly, NotBuilt;
    /// Whether a topic is created when a client first asks for it.
    "auto.create.topics.enable" Boolean = "true", Any, High, ReadOnly, Honoured;
    /// Providers that fill in values from variables and files when the server reads its own file.
    /// Set at run time, the key is without effect.
    "config.providers" List = "", Distinct, Low, ClusterWide, Honoured;
    /// Plugin that may veto new topics.
    "create.topic.policy.class.name" Class = null, Any, Low, ReadOnly, NotBuilt;
    /// Whether topics can be deleted.
    "delete.topic.enable" Boolean = "true", Any, High, ReadOnly, Honoured;
    /// Default number of partitions of a new topic.
    "num.partitions" Int = "1", AtLeast(1), Medium, ReadOnly, Honoured;
}
