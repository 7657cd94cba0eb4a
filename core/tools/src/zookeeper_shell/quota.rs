//! `setquota`, `listquota` and `delquota`. The server has no request for them: the shell keeps the
//! limits in znodes, and the server counts the usage.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use ottla_base::tree::IntoTree as _;
use ottla_node::zookeeper::jute::{Malformed, Reader, Writer};
use ottla_node::zookeeper::op;
use ottla_node::zookeeper::quota::{LIMITS, QUOTAS, STATS};

use super::command::{NO_NODE, Next, below, children, refusal};
use super::root::Root;
use crate::Output;

/// The options, each with the name of its limit.
const OPTIONS: [(&str, &str); 4] = [
    ("-n", "count"),
    ("-b", "bytes"),
    ("-N", "countHardLimit"),
    ("-B", "byteHardLimit"),
];
const NO_LIMIT: i64 = -1;

/// A running `setquota`, `listquota` or `delquota`.
#[derive(Clone, Debug)]
pub(crate) struct Quota {
    /// The znode that the quota is about.
    path: String,
    action: Action,
    step: Step,
    /// The znodes at and below [`QUOTAS`], parents first.
    found: Vec<String>,
    limits: QuotaValues,
    /// The changes still to make, each with its path.
    writes: VecDeque<(String, Writer)>,
}

/// The operation on a ZooKeeper quota: list it, set or remove one limit, or delete it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    List,
    Set(&'static str, i64),
    /// Removes one limit and keeps the quota.
    Lift(&'static str),
    Delete,
}

/// The ZooKeeper request whose response a quota command is waiting for.
#[derive(Clone, Debug)]
enum Step {
    Exists,
    /// Lists the children of the znode at this index of `found`.
    Children(usize),
    Limits,
    Write(String),
    Stats,
}

/// The named numbers in a ZooKeeper quota znode, such as `count=5,bytes=-1`. They are either the
/// limits or the current usage.
#[derive(Clone, Debug, Default)]
struct QuotaValues(BTreeMap<String, i64>);

impl Quota {
    /// Parses `setquota`, `delquota` or `listquota`, and returns the command's state with its first
    /// ZooKeeper request, encoded. The error is a message for the user.
    pub(crate) fn parse(
        root: &Root,
        name: &str,
        words: &[String],
    ) -> Result<(Self, Writer), String> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let limit = |word: &str| {
            OPTIONS
                .iter()
                .find(|(option, _)| *option == word)
                .map(|(_, limit)| *limit)
        };
        let parsed = match (name, words.as_slice()) {
            ("setquota", [option, value, path] | [path, option, value])
                if let Some(limit) = limit(option) =>
            {
                Some((path, Action::Set(limit, parse_limit(limit, value)?)))
            }
            ("delquota", [option, path] | [path, option]) if let Some(limit) = limit(option) => {
                Some((path, Action::Lift(limit)))
            }
            ("delquota", [path]) => Some((path, Action::Delete)),
            ("listquota", [path]) => Some((path, Action::List)),
            _ => None,
        };

        let (path, action) = parsed.ok_or_else(|| usage(name))?;
        if !path.starts_with('/') {
            return Err("Path must start with / character".to_owned());
        }

        let mut quota = Self {
            path: (*path).to_owned(),
            action,
            step: Step::Exists,
            found: vec![QUOTAS.to_owned()],
            limits: QuotaValues::default(),
            writes: VecDeque::new(),
        };
        let frame = quota.begin_read(
            root,
            match action {
                Action::Set(..) if path.starts_with(QUOTAS) => {
                    return Err(format!("cannot set a quota under the path: {QUOTAS}"));
                }
                Action::Set(..) => Step::Exists,
                Action::List => Step::Limits,
                Action::Lift(_) | Action::Delete => Step::Children(0),
            },
        );
        Ok((quota, frame))
    }

    /// Returns the path of the znode that the quota applies to.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the parent of this quota's two znodes, which hold its limits and its usage.
    fn quota_path(&self) -> String {
        format!("{QUOTAS}{}", self.path.trim_end_matches('/'))
    }

    /// Returns the path of the znode that the quota command reads or writes in its current step.
    fn request_path(&self) -> String {
        match &self.step {
            Step::Exists => self.path.clone(),
            Step::Children(index) => self.found.get(*index).cloned().unwrap_or_default(),
            Step::Limits => below(&self.quota_path(), LIMITS),
            Step::Write(path) => path.clone(),
            Step::Stats => below(&self.quota_path(), STATS),
        }
    }

    /// Moves on to `step`, and builds its read request: `exists`, `getChildren` or `getData`.
    fn begin_read(&mut self, root: &Root, step: Step) -> Writer {
        self.step = step;
        match self.step {
            Step::Exists => root.unwatched(op::EXISTS, &self.request_path()),
            Step::Children(_) => root.list(&self.request_path()),
            _ => root.unwatched(op::GET_DATA, &self.request_path()),
        }
    }

    /// Handles ZooKeeper's response to the quota command's latest request. Returns the next request
    /// to send, or whether the command has succeeded or failed.
    pub(crate) fn answered(
        &mut self,
        root: &Root,
        error: i32,
        body: &[u8],
        output: &mut Output,
    ) -> Result<Next, Malformed> {
        let mut reader = Reader::new(body);
        let path = self.path.clone();
        if self.action == Action::List && matches!(self.step, Step::Limits) {
            output
                .stderr
                .push_str(&format!("absolute path is {}\n", self.request_path()));
        }

        Ok(match (&self.step, error) {
            (Step::Exists, NO_NODE) => Next::Failed(format!("{path} does not exist.")),
            (Step::Limits | Step::Stats, NO_NODE) => {
                output
                    .stderr
                    .push_str(&format!("quota for {path} does not exist.\n"));
                Next::Done
            }
            (Step::Exists, 0) => Next::Ask(self.begin_read(root, Step::Children(0))),
            (Step::Children(index), 0) => {
                let parent = self.request_path();
                let next = index + 1;
                self.found.extend(
                    children(&mut reader)?
                        .iter()
                        .map(|name| below(&parent, name)),
                );
                if next < self.found.len() {
                    Next::Ask(self.begin_read(root, Step::Children(next)))
                } else {
                    self.plan_writes(root, output)
                }
            }
            (Step::Limits, 0) => {
                self.limits = QuotaValues::read(&mut reader)?;
                match self.action {
                    Action::Set(limit, value) => self.set_limit(root, limit, value),
                    Action::Lift(limit) => self.set_limit(root, limit, NO_LIMIT),
                    Action::List | Action::Delete => {}
                }
                self.next_request(root)
            }
            (Step::Write(_), 0) => self.next_request(root),
            (Step::Stats, 0) => {
                output
                    .stdout
                    .push_str(&self.report(&QuotaValues::read(&mut reader)?));
                Next::Done
            }
            _ => Next::Failed(refusal(error, &self.request_path())),
        })
    }

    /// Plans the znode changes for a ZooKeeper shell quota command, and returns the command's next
    /// step. Call it once the existing quota znodes have been listed. `setquota` fails if an
    /// ancestor or descendant of the path has a quota.
    fn plan_writes(&mut self, root: &Root, output: &mut Output) -> Next {
        let holder = self.quota_path();
        let is_there = self.found.contains(&below(&holder, LIMITS));
        match self.action {
            Action::Set(..) if let Some(reason) = self.nested_quota_error() => {
                return Next::Failed(reason);
            }
            Action::Set(limit, value) if !is_there => {
                self.limits = QuotaValues(
                    OPTIONS
                        .map(|(_, limit)| (limit.to_owned(), NO_LIMIT))
                        .into(),
                );
                self.limits.0.insert(limit.to_owned(), value);

                let missing: Vec<_> = path_and_ancestors(&holder)
                    .filter(|path| !self.is_listed(path))
                    .collect();
                let missing = missing
                    .into_iter()
                    .rev()
                    .map(|path| (path.to_owned(), None));
                let own = [
                    (LIMITS, self.limits.to_string()),
                    (STATS, "count=0,bytes=0".to_owned()),
                ];
                for (path, data) in
                    missing.chain(own.map(|(name, data)| (below(&holder, name), Some(data))))
                {
                    self.writes
                        .push_back((path.clone(), root.create(&path, data.as_deref())));
                }
            }
            _ if !is_there => {
                output
                    .stdout
                    .push_str(&format!("Quota does not exist for {}\n", self.path));
                return Next::Done;
            }
            Action::Delete => {
                let own = [LIMITS, STATS].map(|name| below(&holder, name));
                for path in own
                    .iter()
                    .map(String::as_str)
                    .chain(path_and_ancestors(&holder))
                {
                    if self.is_listed(path) && !self.found.iter().any(|other| is_below(other, path))
                    {
                        self.found.retain(|other| other != path);
                        self.writes
                            .push_back((path.to_owned(), root.delete(path, -1)));
                    }
                }
            }
            _ => return Next::Ask(self.begin_read(root, Step::Limits)),
        }
        self.next_request(root)
    }

    /// Returns whether `path` is among the znodes listed so far at or below `/zookeeper/quota`.
    fn is_listed(&self, path: &str) -> bool {
        self.found.iter().any(|other| other == path)
    }

    /// Returns an error message if an ancestor or a descendant of the znode already has a quota,
    /// since ZooKeeper's quotas cannot be nested.
    fn nested_quota_error(&self) -> Option<String> {
        let path = &self.path;
        let holder = self.quota_path();
        let mut others = self
            .found
            .iter()
            .filter_map(|other| other.strip_suffix(LIMITS)?.strip_suffix('/'));
        others.find_map(|other| {
            let relation = match (
                is_below(other, &holder),
                other != QUOTAS && is_below(&holder, other),
            ) {
                (true, _) => "child",
                (_, true) => "parent",
                _ => return None,
            };
            Some(format!(
                "{path} has a {relation} {} which has a quota",
                other.strip_prefix(QUOTAS)?
            ))
        })
    }

    /// Sets one limit, and queues the write of the limits znode.
    fn set_limit(&mut self, root: &Root, limit: &str, value: i64) {
        self.limits.0.insert(limit.to_owned(), value);
        let path = below(&self.quota_path(), LIMITS);
        let frame = root.set(&path, &self.limits.to_string(), -1);
        self.writes.push_back((path, frame));
    }

    /// Returns the next step of a ZooKeeper shell quota command. Any queued znode writes go first.
    /// Then `delquota` is done, while `listquota` and `setquota` read the quota's current usage.
    fn next_request(&mut self, root: &Root) -> Next {
        match (self.writes.pop_front(), self.action) {
            (Some((path, frame)), _) => {
                self.step = Step::Write(path);
                Next::Ask(frame)
            }
            (None, Action::List | Action::Set(..)) => Next::Ask(self.begin_read(root, Step::Stats)),
            (None, Action::Lift(_) | Action::Delete) => Next::Done,
        }
    }

    /// Formats a quota command's output. For `listquota` that is the limits and the usage. For
    /// other commands it is warnings about limits that `usage` already exceeds.
    fn report(&self, usage: &QuotaValues) -> String {
        let Self { path, limits, .. } = self;
        if self.action == Action::List {
            return format!("Output quota for {path} {limits}\nOutput stat for {path} {usage}\n");
        }

        let warning = |(name, hard): (&str, &str)| {
            let used = usage.get(name);
            let is_over = [name, hard]
                .iter()
                .any(|limit| (0..used).contains(&limits.get(limit)));
            is_over.then(|| {
                format!("[Warning]: the {name} quota you create is less than the existing {name}:{used}\n")
            })
        };
        [("count", "countHardLimit"), ("bytes", "byteHardLimit")]
            .into_iter()
            .filter_map(warning)
            .collect()
    }
}

impl QuotaValues {
    /// Reads a quota znode's data from a response, and parses its pairs, such as
    /// `count=5,bytes=-1`. Malformed pairs are skipped.
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let text = String::from_utf8_lossy(reader.buffer()?.unwrap_or_default());
        let figure = |pair: &str| {
            let mut parts = pair.split('=');
            let name = parts.next()?.to_owned();
            let limit = parts.next()?.parse().ok()?;
            Some((name, limit))
        };
        Ok(Self(text.split([',', ';']).filter_map(figure).into_map()))
    }

    /// Returns the named value, or `NO_LIMIT` if it is absent.
    fn get(&self, name: &str) -> i64 {
        self.0.get(name).copied().unwrap_or(NO_LIMIT)
    }
}

/// Writes the two limits of ZooKeeper 3.4, then the others after a `=`, at which old readers stop.
impl fmt::Display for QuotaValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.get("count"), self.get("bytes"))?;
        let others = self
            .0
            .iter()
            .filter(|(name, _)| !["count", "bytes"].contains(&name.as_str()));
        for (index, (name, value)) in others.enumerate() {
            write!(f, "{};{name}={value}", if index == 0 { "=" } else { "" })?;
        }
        Ok(())
    }
}

/// Returns a command's line from the help text.
fn usage(name: &str) -> String {
    let line = super::command::HELP
        .lines()
        .map(str::trim)
        .find(|line| line.starts_with(name));
    line.unwrap_or(name).to_owned()
}

/// Parses the value of a ZooKeeper quota. `limit` is the quota's name, which tells whether it
/// counts znodes or bytes. A znode count must be positive, and a byte limit must not be negative.
fn parse_limit(limit: &str, text: &str) -> Result<i64, String> {
    let value = text
        .parse()
        .map_err(|_| format!("a quota is a whole number, not {text}"))?;
    match (limit.starts_with("count"), value) {
        (true, ..=0) => Err("the num quota must be greater than zero".to_owned()),
        (false, ..0) => Err("the bytes quota must be greater than or equal to zero".to_owned()),
        _ => Ok(value),
    }
}

/// Iterates over a znode's path and those of its ancestors below `/zookeeper/quota`, from the
/// bottom up.
fn path_and_ancestors(path: &str) -> impl Iterator<Item = &str> {
    let ancestors = std::iter::successors(Some(path), |path| Some(path.rsplit_once('/')?.0));
    ancestors.take_while(|path| *path != QUOTAS)
}

/// Tells whether the znode at `path` is a strict descendant of `ancestor`.
fn is_below(path: &str, ancestor: &str) -> bool {
    path.strip_prefix(ancestor)
        .is_some_and(|rest| rest.starts_with('/'))
}
