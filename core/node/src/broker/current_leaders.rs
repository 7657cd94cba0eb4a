//! The current leaders, sent with a refusal to save the client a Metadata request (KIP-951).

use ottla_base::small_map::SmallSet;
use ottla_protocol::{Str, Uuid};

use crate::metadata::MetadataImage;

/// The brokers that a response names as partition leaders. They are collected so that the response
/// can also list their addresses (KIP-951).
#[derive(Clone, Debug, Default)]
pub(crate) struct CurrentLeaders {
    named: SmallSet<i32>,
}

impl CurrentLeaders {
    /// Returns a partition's leader id and leader epoch for a response that redirects the client.
    /// The leader is remembered, so that its address can be added to that response.
    pub(crate) fn of(
        &mut self,
        image: &MetadataImage,
        topic_id: Uuid,
        partition: i32,
    ) -> Option<(i32, i32)> {
        let registration = image.partition(topic_id, partition)?;
        self.named.insert(registration.leader);
        Some((registration.leader, registration.leader_epoch))
    }

    /// Returns the id, host, port and rack of each partition leader to which a response redirects
    /// the client (KIP-951). The address is that of `listener`. Fenced brokers are left out.
    pub(crate) fn endpoints<'a>(
        &self,
        image: &'a MetadataImage,
        listener: &'a str,
    ) -> impl Iterator<Item = (i32, Str, i32, Option<Str>)> {
        self.named.iter().filter_map(move |id| {
            let broker = image.broker(*id).filter(|broker| !broker.fenced)?;
            let endpoint = broker.endpoint(listener)?;
            Some((
                *id,
                endpoint.host.clone(),
                i32::from(endpoint.port),
                broker.rack.clone(),
            ))
        })
    }
}
