//! `group.protocol` among a consumer's properties.

use ottla_base::rng::Rng;
use ottla_client::GroupProtocol;

use super::client_config::Properties;

const KEY: &str = "group.protocol";
const REMOTE_ASSIGNOR: &str = "group.remote.assignor";
/// In the consumer protocol the coordinator decides these.
const OF_CLASSIC: [&str; 3] =
    ["partition.assignment.strategy", "heartbeat.interval.ms", "session.timeout.ms"];

impl Properties {
    /// The protocol of a consumer. Settings of the other protocol are refused, as Kafka's does.
    pub fn group_protocol(&self, rng: &mut Rng) -> Result<GroupProtocol, String> {
        let given = self.setting(KEY)?.unwrap_or("classic");
        let name = given.to_ascii_uppercase();
        let (protocol, foreign) = match &*name {
            "CLASSIC" => (GroupProtocol::Classic, &[REMOTE_ASSIGNOR][..]),
            "CONSUMER" => {
                let remote_assignor =
                    self.setting(REMOTE_ASSIGNOR)?.filter(|it| !it.is_empty()).map(Into::into);
                (GroupProtocol::Consumer { member_id: rng.uuid(), remote_assignor }, &OF_CLASSIC[..])
            }
            _ => {
                let why = "String must be one of (case insensitive): CLASSIC, CONSUMER";
                return Err(format!("Invalid value {given} for configuration {KEY}: {why}"));
            }
        };
        let is_set = |key: &&str| self.get(key).is_some_and(|value| !value.trim().is_empty());
        let set: Vec<&str> = foreign.iter().copied().filter(is_set).collect();
        match set.first() {
            None => Ok(protocol),
            Some(_) => Err(format!("{} cannot be set when {KEY}={name}", set.join(", "))),
        }
    }
}
