//! Keeps the links of two clients in one tool apart: the first client's get even numbers, the
//! second's odd ones.

use ottla_client::{LinkEffect, LinkEvent, LinkId};

/// Renumbers the connection id in `effect`, so that a tool's two Kafka clients never use the same
/// id. Client 0 gets the even ids, and client 1 the odd.
pub(crate) fn outward(effect: LinkEffect, client: u64) -> LinkEffect {
    let named = |link: LinkId| LinkId(link.0 * 2 + client);
    match effect {
        LinkEffect::Open { link, target } => LinkEffect::Open {
            link: named(link),
            target,
        },
        LinkEffect::Send { link, frame } => LinkEffect::Send {
            link: named(link),
            frame,
        },
        LinkEffect::Close { link } => LinkEffect::Close { link: named(link) },
    }
}

/// Routes a network event in a tool that runs two Kafka clients. Connection `n` belongs to client
/// `n % 2`, which knows it as `n / 2`. Returns the client's number and the renumbered event.
pub(crate) fn inward(event: LinkEvent) -> (u64, LinkEvent) {
    let named = |link: LinkId| LinkId(link.0 / 2);
    match event {
        LinkEvent::Opened(link) => (link.0 % 2, LinkEvent::Opened(named(link))),
        LinkEvent::Received(link, frame) => (link.0 % 2, LinkEvent::Received(named(link), frame)),
        LinkEvent::Closed(link, reason) => (link.0 % 2, LinkEvent::Closed(named(link), reason)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_back_goes_to_who_asked() {
        for (client, link) in [(0, 0), (1, 0), (0, 7), (1, 7)] {
            let LinkEffect::Close { link: outer } =
                outward(LinkEffect::Close { link: LinkId(link) }, client)
            else {
                panic!("another effect")
            };
            assert_eq!(
                inward(LinkEvent::Opened(outer)),
                (client, LinkEvent::Opened(LinkId(link)))
            );
        }
    }
}
