//! `echo stat | nc localhost 2181`: one of ZooKeeper's four-letter words.

use ottla_base::time::Instant;
use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_tools::machine::Machine;
use ottla_tools::{Tool, ToolCx, ToolEvent};

use super::Terminal;
use crate::job::Job;
use crate::{INTERRUPTED, Machines};

const LINK: LinkId = LinkId(0);

/// A client that sends one word, and prints the response.
#[derive(Clone, Debug)]
struct WordClient {
    word: [u8; 4],
    effects: Vec<LinkEffect>,
    exit_code: Option<i32>,
}

impl Terminal {
    /// Sends a four-letter word to the ZooKeeper server at `port`.
    pub(super) fn ask_zookeeper(&mut self, world: &mut Machines, port: u16, word: &str) {
        let Ok(word) = word.as_bytes().try_into() else {
            return self.fail(
                1,
                "nc: ZooKeeper takes a word of four letters, such as ruok or stat",
            );
        };
        if let Err(reason) = world.open_zookeeper() {
            return self.fail(1, &reason);
        }

        let open = LinkEffect::Open {
            link: LINK,
            target: Target {
                host: "localhost".into(),
                port,
            },
        };
        let client = WordClient {
            word,
            effects: vec![open],
            exit_code: None,
        };
        self.spawn(world, "nc", Job::Tool(Tool::Machine(Box::new(client))), &[]);
    }
}

impl Machine for WordClient {
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        match event {
            ToolEvent::Link(LinkEvent::Opened(link)) => {
                // The simulated network carries frames with a length.
                let frame = [4_u32.to_be_bytes(), self.word].concat().into();
                self.effects.push(LinkEffect::Send { link, frame });
            }
            ToolEvent::Link(LinkEvent::Received(_, text)) => {
                cx.output.stdout += &String::from_utf8_lossy(&text);
            }
            ToolEvent::Link(LinkEvent::Closed(..)) => self.exit_code = Some(0),
            ToolEvent::Interrupt => self.exit_code = Some(INTERRUPTED),
            ToolEvent::Line(_) | ToolEvent::EndOfInput | ToolEvent::Tick => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        std::mem::take(&mut self.effects)
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}
