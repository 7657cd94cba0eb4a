//! Brokers that keep their connections open and do not respond.

use ottla_base::time::Now;
use ottla_protocol::messages::FindCoordinatorRequest;

use super::brokers::{Brokers, Client};
use ottla_client::network::Lane;
use ottla_client::{Destination, LinkEffect, LinkEvent, Session, SessionConfig, Target};

impl Client for Session {
    fn tick(&mut self, now: Now) {
        Self::tick(self, now.monotonic);
        self.take_replies(now.monotonic);
    }

    fn handle(&mut self, now: Now, event: LinkEvent) {
        Self::handle(self, now.monotonic, event);
        self.take_replies(now.monotonic);
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        Self::take_effects(self)
    }
}

/// Returns a session whose request to `to` has just timed out.
fn timed_out(to: &Destination) -> (Brokers, Session) {
    let mut brokers = Brokers::new(&[(1, 0)]);
    let mut session = Session::new(SessionConfig {
        metadata_max_age_ms: 300_000,
        ..Brokers::session()
    });
    brokers.pass(&mut session, 10, |_| None);
    session
        .send(
            brokers.now().monotonic,
            to,
            (1, 3),
            FindCoordinatorRequest::default(),
        )
        .unwrap();
    brokers.pass(&mut session, 30_100, |_| None);
    (brokers, session)
}

#[test]
fn a_hung_broker_is_avoided_until_it_responds() {
    let (mut brokers, mut session) = timed_out(&Destination::Node(1));
    assert_eq!(session.resolve(&Destination::Any).unwrap().port, 9092);
    let hung = session.resolve(&Destination::Node(1)).unwrap();
    session
        .network()
        .connect(brokers.now().monotonic, &hung, Lane::Data);
    brokers.pass(&mut session, 10, |_| None);
    assert_eq!(session.resolve(&Destination::Any), Some(hung));
}

#[test]
fn a_hung_broker_that_has_left_the_cluster_is_not_awaited_again() {
    let hung = Target::parse("b:9093").unwrap();
    let (mut brokers, mut session) = timed_out(&Destination::Coordinator(hung.clone()));
    session
        .network()
        .connect(brokers.now().monotonic, &hung, Lane::Data);
    // The connection never opens.
    session.take_effects();
    session.refresh_soon(brokers.now().monotonic);
    brokers.pass(&mut session, 10, |_| None);
    assert_eq!(session.network().is_ready(&hung, Lane::Data), None);
}

#[test]
fn a_late_request_is_given_up_once_its_broker_has_left_the_cluster() {
    let mut brokers = Brokers::new(&[(1, 0)]);
    let mut session = Session::new(Brokers::session());
    session.abandon_hung_brokers();
    brokers.pass(&mut session, 10, |_| None);
    let [listed, dropped] = ["b:9092", "b:9093"].map(|address| Target::parse(address).unwrap());
    for hung in [&listed, &dropped] {
        let to = Destination::Coordinator(hung.clone());
        let request = FindCoordinatorRequest::default();
        session
            .send(brokers.now().monotonic, &to, (1, 3), request)
            .unwrap();
    }

    let mut awaited_after = |ms| {
        brokers.pass(&mut session, ms, |_| None);
        [&listed, &dropped].map(|hung| {
            session
                .network()
                .is_ready(hung, Lane::Coordination)
                .is_some()
        })
    };
    assert_eq!(awaited_after(900), [true, true]);
    assert_eq!(awaited_after(200), [true, false]);
    assert_eq!(awaited_after(20_000), [true, false]);
}
