//! [`ControllerZnodes`]: the broker in `/controller`, and its `/controller_epoch`.

use serde_json::Value;

use super::Change;
use super::znodes::put;
use crate::metadata::Published;
use crate::zookeeper::tree::Tree;

const CONTROLLER: &str = "/controller";
const EPOCH: &str = "/controller_epoch";

/// The broker to which old clients send their requests for the controller. If the active controller
/// is no broker, it is one that forwards them. As with ZooKeeper, that one keeps the znode for as
/// long as it lives, and each move raises the epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ControllerZnodes {
    broker: Option<i32>,
    epoch: i32,
}

impl ControllerZnodes {
    pub(crate) fn stored_in(tree: &Tree) -> Self {
        let json = |path| serde_json::from_slice::<Value>(tree.get(path)?.data.as_ref()?).ok();
        let number = |json: &Value| i32::try_from(json.as_i64()?).ok();
        Self {
            broker: json(CONTROLLER).and_then(|json| number(json.get("brokerid")?)),
            epoch: json(EPOCH).as_ref().and_then(number).unwrap_or(0),
        }
    }

    /// Returns their state after this metadata has been published.
    #[must_use]
    pub fn after(self, metadata: &Published) -> Self {
        let image = &metadata.image;
        let is_alive = |id: &i32| image.broker(*id).is_some_and(|broker| !broker.fenced);
        let candidates = [
            Some(metadata.leader_id),
            self.broker,
            Some(image.first_unfenced_id()),
        ];
        let broker = candidates.into_iter().flatten().find(is_alive);
        let has_moved = broker.is_some() && broker != self.broker;
        Self {
            broker,
            epoch: metadata
                .epoch
                .max(self.epoch.saturating_add(has_moved.into())),
        }
    }

    pub(super) fn changes(self) -> [Change; 2] {
        let controller = match self.broker {
            Some(id) => put(
                CONTROLLER,
                format!(r#"{{"version":1,"brokerid":{id},"timestamp":"0"}}"#),
            ),
            None => Change::Remove {
                path: CONTROLLER.to_owned(),
            },
        };
        [controller, put(EPOCH, self.epoch.to_string())]
    }
}
