//! [`Recording`]: a session as a text that fits into a link.

mod branches;
mod format;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde::{Deserialize, Serialize};

pub use self::branches::Branches;
use super::Input;

/// One input of a recorded playground session, with the virtual time at which it was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorded {
    /// Virtual µs.
    pub at_us: u64,
    /// It is applied after all events that are due at that instant.
    pub input: Input,
}

/// The seed and the inputs of a session. Replaying them gives the same world.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    pub seed: u64,
    /// In order.
    pub inputs: Vec<Recorded>,
    /// The time at which the recording ends, in virtual µs.
    pub at_us: u64,
    /// The [`trace_hash`](super::Playground::trace_hash) at the end, which reveals a build that
    /// replays the inputs differently.
    pub hash: Option<u64>,
}

impl Recording {
    /// Encodes the recording as base64url.
    pub fn to_text(&self) -> String {
        to_base64url(&format::encode(self))
    }

    /// Decodes the output of [`to_text`](Self::to_text). `None` for any other text.
    pub fn from_text(text: &str) -> Option<Self> {
        let recording = format::decode(&from_base64url(text)?)?;
        let instants = recording
            .inputs
            .iter()
            .map(|recorded| recorded.at_us)
            .chain([recording.at_us]);
        instants.is_sorted().then_some(recording)
    }
}

/// Encodes bytes as base64url without padding (RFC 4648, section 5), for use in a URL.
pub fn to_base64url(bytes: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes base64url. `None` if the text is invalid.
pub fn from_base64url(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recording_comes_back_from_its_text() {
        for letters in 0..9 {
            let input = Input::Line {
                terminal: 1,
                text: "커피 주문 D:1".chars().take(letters).collect(),
            };
            let inputs = vec![Recorded {
                at_us: 1_234_567,
                input,
            }];
            let recording = Recording {
                seed: 7,
                inputs,
                at_us: 2_000_000,
                hash: Some(u64::MAX),
            };
            assert_eq!(Recording::from_text(&recording.to_text()), Some(recording));
        }
    }

    #[test]
    fn version_2_has_a_header_and_keeps_the_lines_of_version_1() {
        let first = [7, 1, 5, 11, 0, 2, b'l', b's', 9, 0];
        let mut recording = Recording::from_text(&to_base64url(&first)).unwrap();
        let input = Input::Line {
            terminal: 0,
            text: "ls".into(),
        };
        recording.inputs.push(Recorded { at_us: 6, input });

        let second = [
            0xff, 2, 7, 2, 5, 11, 0, 2, b'l', b's', 6, 14, 0, 2, b'l', b's', 9, 0,
        ];
        assert_eq!(recording.to_text(), to_base64url(&second));
        assert_eq!(
            Recording::from_text(&to_base64url(&[&[0xff, 3], &second[2..]].concat())),
            None
        );
    }

    #[test]
    fn what_is_no_recording_is_refused() {
        let text = Recording {
            seed: 7,
            inputs: Vec::new(),
            at_us: 1,
            hash: None,
        }
        .to_text();

        for wrong in [
            "",
            "%",
            "AAAA",
            &text[1..],
            &format!("{text}AAAA"),
            &"_".repeat(5_000),
        ] {
            assert_eq!(Recording::from_text(wrong), None, "{wrong}");
        }
    }
}
