//! [`LateFrames`]: requests or responses that arrive after their client's time-out.

use ottla_base::rng::Rng;
use ottla_protocol::ApiKey;

use crate::world::Party;
use crate::{Program, SimDisk, World};

/// A simulated fault that delays one API's requests or responses until the client has timed out. To
/// find them, it needs the simulation's recording of network frames to be on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LateFrames {
    pub api: ApiKey,
    pub is_response: bool,
    /// The clients' `request.timeout.ms`.
    pub timeout_ms: i64,
    /// The number of the last frame that was considered.
    pub seen: u64,
}

impl LateFrames {
    /// Makes clients' calls to one API time out in the simulation, by delaying either the requests
    /// or the responses. Each such frame sent since this method last ran is delayed with a
    /// probability of one half.
    pub(crate) fn hold_back(&mut self, world: &mut World<SimDisk, impl Program>, rng: &mut Rng) {
        let seen = std::mem::replace(&mut self.seen, world.tally().frames);
        let new = world
            .flights()
            .rev()
            .take_while(|(number, _)| *number > seen);
        let matching = new.filter(|(_, flight)| {
            let client = if self.is_response {
                flight.to
            } else {
                flight.from
            };
            matches!(client, Party::Process(_))
                && flight
                    .question
                    .is_some_and(|question| question.api == self.api)
        });

        for number in matching.map(|(number, _)| number).collect::<Vec<_>>() {
            if rng.chance(1, 2) {
                world.delay_flight(
                    number,
                    (self.timeout_ms.cast_unsigned() + rng.below(600)) * 1_000,
                );
            }
        }
    }
}
