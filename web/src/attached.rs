//! The worker of a page that shows the cluster of the server that it came from: events and Kafka's
//! frames go over WebSockets, and the clock is that on the wall.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use ottla_client::{LinkEffect, LinkEvent};
use ottla_node::feed::{self, Feed, FrameError};
use ottla_playground::{Attached, Line, Sheet};
use web_sys::DedicatedWorkerGlobalScope;

use crate::infra::scope::{Work, scope, serve, wall_ms};
use crate::infra::socket::{Heard, Socket};
use crate::link::{Command, Look, Report};
use crate::reporter::Reporter;

/// The ticks between two reports.
const REPORT_TICKS: u32 = 2;
/// The ticks between two reports of the history, the groups and the inspected object.
const LOOK_TICKS: u32 = 12;
/// The pause before reconnecting to the server.
const RETRY_MS: f64 = 1_000.0;
/// The size of a frame's length prefix, which a WebSocket message omits.
const LENGTH_PREFIX: usize = 4;

/// The query by which the page starts the worker in this mode.
pub const QUERY: &str = "?attached";

/// Makes this web worker observe a real cluster instead of a simulated one, if the worker's URL
/// asks for that. Returns `true` if it does; the work continues in event handlers.
pub fn run() -> bool {
    let scope = scope();
    if scope.location().search() != QUERY {
        return false;
    }

    let driver = Rc::new_cyclic(|me: &Weak<RefCell<Driver>>| {
        RefCell::new(Driver {
            me: me.clone(),
            began_ms: wall_ms(&scope),
            reporter: Reporter::new(scope.clone()),
            scope: scope.clone(),
            attached: None,
            events: None,
            lost_at_ms: None,
            sockets: BTreeMap::new(),
            look: Look::default(),
            sheet: Sheet::default(),
            ticks: 0,
        })
    });
    driver.borrow_mut().watch();
    serve(&scope, driver);
    true
}

/// The state of the web worker that feeds the page from a real cluster instead of a simulation. It
/// owns the WebSockets to the server.
struct Driver {
    me: Weak<RefCell<Driver>>,
    scope: DedicatedWorkerGlobalScope,
    began_ms: f64,
    /// `None` until the server has sent its node id.
    attached: Option<Attached>,
    events: Option<Socket>,
    /// The time at which the feed was lost.
    lost_at_ms: Option<f64>,
    sockets: BTreeMap<Line, Socket>,
    look: Look,
    sheet: Sheet,
    ticks: u32,
    reporter: Reporter,
}

impl Driver {
    /// Opens a WebSocket to `path` on the server that the page came from. The callback `take`
    /// handles each of the socket's events. Returns `None` if the socket cannot be created.
    fn open_socket(
        &self,
        path: &str,
        take: impl Fn(&mut Self, Heard) + Clone + 'static,
    ) -> Option<Socket> {
        let me = self.me.clone();
        let hear = move |heard: Heard| {
            if let Some(driver) = me.upgrade() {
                take(&mut driver.borrow_mut(), heard);
            }
        };
        Socket::open(&self.scope, path, hear).ok()
    }

    /// Opens the WebSocket of the server's event feed.
    fn watch(&mut self) {
        self.lost_at_ms = None;
        self.events = self.open_socket("/events", Self::handle_feed);
    }

    /// Handles a message or a state change of the WebSocket on which the server sends its cluster's
    /// events.
    fn handle_feed(&mut self, heard: Heard) {
        match heard {
            Heard::Opened => {}
            Heard::Message(frame) => match feed::decode::<Vec<Feed>>(feed::SCHEMA, &frame) {
                Ok(news) => self.hear(news),
                Err(FrameError::Schema | FrameError::Malformed) => {
                    self.reporter
                        .fail("The page and the server are of different builds.");
                }
            },
            Heard::Closed => {
                self.lost_at_ms = Some(wall_ms(&self.scope));
                match &mut self.attached {
                    Some(attached) => attached.lose(),
                    None => self.reporter.fail("No Ottla server answers here: /events"),
                }
            }
        }
    }

    /// Handles events streamed from the real node that serves this page. The stream's first event
    /// makes the playground start showing that node's cluster.
    fn hear(&mut self, news: Vec<Feed>) {
        match (&mut self.attached, news.first()) {
            (Some(attached), _) => attached.hear(news),
            (None, Some(Feed::Begins { node })) => {
                self.attached = Some(Attached::new(node.0, js_sys::Date::now() as i64));
            }
            (None, _) => {}
        }
        self.advance();
    }

    /// Runs the page's Kafka clients up to the current time, and opens, writes to or closes
    /// WebSockets as they request.
    fn advance(&mut self) {
        let now_us = ((wall_ms(&self.scope) - self.began_ms).max(0.0) * 1_000.0) as u64;
        let Some(attached) = &mut self.attached else {
            return;
        };
        attached.advance(now_us);

        for (line, effect) in attached.take_effects() {
            match effect {
                LinkEffect::Open { link, target } => {
                    let node = self
                        .attached
                        .as_ref()
                        .map_or(0, |attached| attached.node_of(&target));
                    let take = move |driver: &mut Self, heard: Heard| {
                        driver.handle_socket_event(line, heard);
                    };

                    match self.open_socket(&format!("/kafka/{node}"), take) {
                        Some(socket) => {
                            self.sockets.insert(line, socket);
                        }
                        None => {
                            let closed = LinkEvent::Closed(link, "the browser refuses".to_owned());
                            if let Some(attached) = &mut self.attached {
                                attached.arrive(line, closed);
                            }
                        }
                    }
                }
                LinkEffect::Send { frame, .. } => {
                    if let (Some(socket), Some(frame)) =
                        (self.sockets.get(&line), frame.get(LENGTH_PREFIX..))
                    {
                        socket.send(frame);
                    }
                }
                LinkEffect::Close { .. } => {
                    self.sockets.remove(&line);
                }
            }
        }
    }

    /// Reports to the browser's Kafka client that a WebSocket has opened, closed or received a
    /// message. `line` identifies the Kafka connection that the socket carries.
    fn handle_socket_event(&mut self, line: Line, heard: Heard) {
        let event = match heard {
            Heard::Opened => LinkEvent::Opened(line.1),
            Heard::Message(frame) => LinkEvent::Received(line.1, frame.into()),
            Heard::Closed => {
                self.sockets.remove(&line);
                LinkEvent::Closed(line.1, "the node does not answer".to_owned())
            }
        };
        if let Some(attached) = &mut self.attached {
            attached.arrive(line, event);
        }
        self.advance();
    }
}

impl Work for Driver {
    fn handle(&mut self, command: Command) {
        match (command, &mut self.attached) {
            (Command::Look(look), _) => self.look = look,
            (Command::Sheet(sheet), _) => self.sheet = sheet,
            (Command::Input(input), Some(attached)) => attached.input(input),
            (Command::Play, Some(attached)) => attached.follow(),
            (Command::Pause, Some(attached)) => attached.seek(u64::MAX),
            (Command::Seek(at_us), Some(attached)) => {
                attached.seek(at_us);
                self.reporter.post(&Report::Paused { is_quiet: false });
            }
            // A real cluster has no scenarios, lessons or simulated clock.
            _ => {}
        }
        self.advance();
    }

    fn tick(&mut self) {
        if self
            .lost_at_ms
            .is_some_and(|lost| wall_ms(&self.scope) > lost + RETRY_MS)
        {
            self.watch();
        }

        self.advance();
        self.ticks = self.ticks.wrapping_add(1);
        let Some(attached) = &self.attached else {
            return;
        };
        if self.ticks.is_multiple_of(LOOK_TICKS) {
            self.reporter.look(attached.playground(), &self.look);
            self.reporter.annotate(attached.annotations(self.sheet));
        }

        if self.ticks.is_multiple_of(REPORT_TICKS) {
            self.reporter
                .report_timeline(attached.revision(), || attached.timeline());
            self.reporter.show(attached.view(), false);
        }
    }
}
