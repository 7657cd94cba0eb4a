//! One `zookeeper-shell` command: its requests and its output.

use ottla_node::zookeeper::jute::{Malformed, Reader, Writer};
use ottla_node::zookeeper::op;

use super::quota::Quota;
use super::root::Root;
use crate::Output;

pub(crate) const HELP: &str = "\
ZooKeeper -server host:port cmd args
\taddauth scheme auth
\tconfig [-s]
\tcreate [-s] [-e] [-c] [-t ttl] path [data] [acl]
\tdelete [-v version] path
\tdeleteall path
\tdelquota [-n|-b|-N|-B] path
\tget [-s] path
\tgetAcl [-s] path
\thistory
\tlistquota path
\tls [-s] [-R] path
\tredo cmdno
\tset [-s] [-v version] path data
\tsetAcl [-s] [-v version] path acl
\tsetquota -n|-b|-N|-B val path
\tstat path
\tsync path
\tquit
";
pub(crate) const NO_NODE: i32 = -101;
/// Error codes, each with the message printed before the path.
const ERRORS: [(i32, &str); 8] = [
    (NO_NODE, "Node does not exist: "),
    (-102, "Insufficient permission : "),
    (-103, "version No is not valid : "),
    (-108, "Ephemerals cannot have children: "),
    (-110, "Node already exists: "),
    (-111, "Node not empty: "),
    (-114, "Acl is not valid : "),
    (-115, "KeeperErrorCode = AuthFailed for "),
];
/// The letters of permissions with their bits, in the order in which they are printed.
const PERMISSIONS: [(char, i32); 5] = [('c', 4), ('d', 8), ('r', 1), ('w', 2), ('a', 16)];
/// The ACL of a znode that is created without one.
const OPEN: &str = "world:anyone:cdrwa";
/// The znode that `config` prints, whatever the chroot.
const CONFIG: &str = "/zookeeper/config";
/// Commands of ZooKeeper's own shell that this one refuses.
const UNBUILT: [&str; 9] = [
    "addWatch",
    "connect",
    "getAllChildrenNumber",
    "getEphemerals",
    "printwatches",
    "reconfig",
    "removewatches",
    "version",
    "whoami",
];

/// A running `zookeeper-shell` command, such as `ls` or `deleteall`, which may take several
/// requests.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    root: Root,
    /// The path in the last request.
    path: String,
    kind: Kind,
}

/// The operation of a shell command, with its flags and progress.
#[derive(Clone, Debug)]
enum Kind {
    List {
        with_stat: bool,
    },
    /// `ls -R`, with the paths that remain to be listed.
    Tree {
        left: Vec<String>,
    },
    Get {
        with_stat: bool,
    },
    Stat {
        is_silent: bool,
    },
    GetAcl {
        with_stat: bool,
    },
    AddAuth,
    Sync,
    Create,
    Delete,
    /// The first phase of `deleteall`, which finds all znodes, parents before children. The first
    /// `listed` of them have had their children listed.
    Find {
        found: Vec<String>,
        listed: usize,
    },
    /// The second phase of `deleteall`, which deletes the remaining paths from last to first.
    DeleteAll {
        left: Vec<String>,
    },
    Quota(Quota),
}

/// How a command continues after a response.
#[derive(Debug)]
pub(crate) enum Next {
    Ask(Writer),
    Done,
    /// The command failed with this message.
    Failed(String),
}

impl Command {
    /// Parses a command and builds its first request. The error is a message for the user.
    pub(crate) fn parse(root: &Root, words: &[String]) -> Result<(Self, Writer), String> {
        let (name, rest) = words.split_first().ok_or(HELP)?;
        if UNBUILT.contains(&name.as_str()) {
            return Err(unsupported_command_message(name));
        }
        if matches!(name.as_str(), "setquota" | "listquota" | "delquota") {
            let (quota, frame) = Quota::parse(root, name, rest)?;
            let path = quota.path().to_owned();
            return Ok((
                Self {
                    root: root.clone(),
                    path,
                    kind: Kind::Quota(quota),
                },
                frame,
            ));
        }

        let mut flags = String::new();
        let mut values = Vec::new();
        let mut operands = Vec::new();
        let mut rest = rest.iter();
        while let Some(word) = rest.next() {
            match word.strip_prefix('-').filter(|flag| flag.len() == 1) {
                Some(flag @ ("v" | "t")) => {
                    let value = rest.next().and_then(|value| value.parse::<i64>().ok());
                    values.push((
                        flag,
                        value.ok_or_else(|| format!("-{flag} takes a number"))?,
                    ));
                }
                Some(flag) => flags.push_str(flag),
                None => operands.push(word.as_str()),
            }
        }

        let value = |name: &str| {
            values
                .iter()
                .find(|(flag, _)| *flag == name)
                .map(|(_, value)| *value)
        };
        let version = value("v")
            .and_then(|version| i32::try_from(version).ok())
            .unwrap_or(-1);
        let with_stat = flags.contains('s');
        let (path, kind, frame) = match (name.as_str(), operands.as_slice()) {
            ("ls", [path]) if flags.contains('R') => {
                (path, Kind::Tree { left: Vec::new() }, root.list(path))
            }
            ("ls" | "ls2", [path]) => (
                path,
                Kind::List {
                    with_stat: with_stat || name == "ls2",
                },
                root.list(path),
            ),
            ("get", [path]) => (
                path,
                Kind::Get { with_stat },
                root.unwatched(op::GET_DATA, path),
            ),
            ("config", _) if flags.contains('c') => {
                return Err(unsupported_command_message("config -c"));
            }
            ("config", []) => (
                &CONFIG,
                Kind::Get { with_stat },
                Root::default().unwatched(op::GET_DATA, CONFIG),
            ),
            ("stat", [path]) => (
                path,
                Kind::Stat { is_silent: false },
                root.unwatched(op::EXISTS, path),
            ),
            ("set", [path, data]) => (
                path,
                Kind::Stat {
                    is_silent: !with_stat,
                },
                root.set(path, data, version),
            ),
            ("getAcl", [path]) => (
                path,
                Kind::GetAcl { with_stat },
                root.asking(op::GET_ACL, path),
            ),
            ("setAcl", _) if flags.contains('R') => {
                return Err(unsupported_command_message("setAcl -R"));
            }
            ("setAcl", [path, acl]) => {
                let mut frame = root.asking(op::SET_ACL, path);
                write_acl(&mut frame, acl)?;
                frame.int(version);
                (
                    path,
                    Kind::Stat {
                        is_silent: !with_stat,
                    },
                    frame,
                )
            }
            ("addauth", [scheme, auth @ ..]) => {
                let mut frame = Writer::default();
                frame.int(super::XID).int(op::AUTH).int(0).string(scheme);
                frame.buffer(auth.first().map(|auth| auth.as_bytes()));
                (scheme, Kind::AddAuth, frame)
            }
            ("sync", [path]) => (path, Kind::Sync, root.asking(op::SYNC, path)),
            ("create", [path, data @ ..]) => {
                let mode = match (
                    flags.contains('e'),
                    with_stat,
                    flags.contains('c'),
                    value("t"),
                ) {
                    (_, _, true, _) => 4,
                    (_, is_sequential, _, Some(_)) => 5 + i32::from(is_sequential),
                    (is_ephemeral, is_sequential, ..) => {
                        i32::from(is_ephemeral) + 2 * i32::from(is_sequential)
                    }
                };
                let mut frame = root.asking(
                    if mode > 4 {
                        op::CREATE_TTL
                    } else {
                        op::CREATE2
                    },
                    path,
                );

                frame.buffer(data.first().map(|data| data.as_bytes()));
                write_acl(&mut frame, data.get(1).copied().unwrap_or(OPEN))?;
                frame.int(mode);
                if mode > 4 {
                    frame.long(value("t").unwrap_or(-1));
                }
                (path, Kind::Create, frame)
            }
            ("delete", [path]) => (path, Kind::Delete, root.delete(path, version)),
            ("deleteall" | "rmr", [path]) => (
                path,
                Kind::Find {
                    found: vec![(*path).to_owned()],
                    listed: 0,
                },
                root.list(path),
            ),
            _ => return Err(format!("Command not found: {}\n{HELP}", words.join(" "))),
        };

        if !path.starts_with('/') && !matches!(kind, Kind::AddAuth) {
            return Err("Path must start with / character".to_owned());
        }
        Ok((
            Self {
                root: root.clone(),
                path: (*path).to_owned(),
                kind,
            },
            frame,
        ))
    }

    /// Returns the znode path of this command's most recent request.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Handles ZooKeeper's response to the shell command's last request, and returns what the shell
    /// should do next.
    pub(crate) fn answered(&mut self, error: i32, body: &[u8], output: &mut Output) -> Next {
        self.read(error, body, output)
            .unwrap_or_else(|Malformed| Next::Failed("the answer cannot be read".to_owned()))
    }

    /// Decodes and prints a response, and returns the command's next request or its outcome.
    fn read(&mut self, error: i32, body: &[u8], output: &mut Output) -> Result<Next, Malformed> {
        let mut reader = Reader::new(body);
        let root = &self.root;
        let path = self.path.as_str();
        let shown = |with_stat: bool, stat: String| if with_stat { stat } else { String::new() };
        let next = match &mut self.kind {
            Kind::Quota(quota) => return quota.answered(root, error, body, output),
            _ if error != 0 => return Ok(Next::Failed(refusal(error, path))),
            Kind::List { with_stat } => {
                let names = children(&mut reader)?;
                let stat = shown(*with_stat, stat(&mut reader)?);
                output
                    .stdout
                    .push_str(&format!("[{}]\n{stat}", names.join(", ")));
                None
            }
            Kind::Tree { left } => {
                output.stdout.push_str(&format!("{path}\n"));
                left.extend(
                    children(&mut reader)?
                        .iter()
                        .rev()
                        .map(|name| below(path, name)),
                );
                left.pop().map(|path| (root.list(&path), path))
            }
            Kind::Get { with_stat } => {
                let data = reader.buffer()?.map(String::from_utf8_lossy);
                let stat = shown(*with_stat, stat(&mut reader)?);
                output
                    .stdout
                    .push_str(&format!("{}\n{stat}", data.as_deref().unwrap_or("null")));
                None
            }
            Kind::Stat { is_silent } => {
                output
                    .stdout
                    .push_str(&shown(!*is_silent, stat(&mut reader)?));
                None
            }
            Kind::Create => {
                output
                    .stderr
                    .push_str(&format!("Created {}\n", root.shown(reader.string()?)));
                None
            }
            Kind::GetAcl { with_stat } => {
                let entries = reader.vector(acl_entry)?.concat();
                let stat = shown(*with_stat, stat(&mut reader)?);
                output.stdout.push_str(&format!("{entries}{stat}"));
                None
            }
            Kind::Sync => {
                output.stdout.push_str("Sync is OK\n");
                None
            }
            Kind::AddAuth | Kind::Delete => None,
            Kind::Find { found, listed } => {
                found.extend(children(&mut reader)?.iter().map(|name| below(path, name)));
                *listed += 1;
                match found.get(*listed) {
                    Some(path) => Some((root.list(path), path.clone())),
                    None => {
                        let mut left = std::mem::take(found);
                        let last = left.pop();
                        self.kind = Kind::DeleteAll { left };
                        last.map(|path| (root.delete(&path, -1), path))
                    }
                }
            }
            Kind::DeleteAll { left } => left.pop().map(|path| (root.delete(&path, -1), path)),
        };

        Ok(match next {
            Some((frame, path)) => {
                self.path = path;
                Next::Ask(frame)
            }
            None => Next::Done,
        })
    }
}

/// Returns the message for a server's error code.
pub(crate) fn refusal(error: i32, path: &str) -> String {
    match ERRORS.iter().find(|(code, _)| *code == error) {
        Some((_, said)) => format!("{said}{path}"),
        None => format!("KeeperErrorCode = {error} for {path}"),
    }
}

/// Formats the error message for a command that this shell does not support.
fn unsupported_command_message(command: &str) -> String {
    format!("{command} is not built into Ottla's zookeeper-shell: help lists the commands that are")
}

/// Encodes `scheme:id:permissions,…`. One invalid entry fails the whole ACL, so that no znode gets
/// a partial one.
fn write_acl(frame: &mut Writer, acl: &str) -> Result<(), String> {
    let mut entries = Vec::new();
    for entry in acl.trim_end_matches(',').split(',') {
        let malformed = || format!("{entry} does not have the form scheme:id:perm");
        let (scheme, rest) = entry.split_once(':').ok_or_else(malformed)?;
        let (id, letters) = rest.rsplit_once(':').ok_or_else(malformed)?;
        let mut bits = 0;
        for letter in letters.chars() {
            let known = PERMISSIONS.iter().find(|(known, _)| *known == letter);
            bits |= known
                .ok_or_else(|| format!("Unknown perm type: {letter}"))?
                .1;
        }
        entries.push((bits, scheme, id));
    }

    frame.vector(entries.into_iter(), |frame, (bits, scheme, id)| {
        frame.int(bits).string(scheme).string(id);
    });
    Ok(())
}

/// Decodes one ACL entry into the two lines that ZooKeeper's shell prints.
fn acl_entry(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let bits = reader.int()?;
    let scheme = reader.string()?.to_owned();
    let id = reader.string()?;
    let granted = PERMISSIONS.iter().filter(|(_, bit)| bits & *bit != 0);
    let letters: String = granted.map(|(letter, _)| *letter).collect();
    Ok(format!("'{scheme},'{id}\n: {letters}\n"))
}

/// Returns the path of the child `name` of the znode at `path`.
pub(crate) fn below(path: &str, name: &str) -> String {
    format!("{}/{name}", if path == "/" { "" } else { path })
}

/// Decodes the names of a znode's children, and sorts them.
pub(crate) fn children(reader: &mut Reader<'_>) -> Result<Vec<String>, Malformed> {
    let mut names = reader.vector(|reader| reader.string().map(str::to_owned))?;
    names.sort_unstable();
    Ok(names)
}

/// Reads a znode's `Stat`, and formats it as ZooKeeper's shell does.
fn stat(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let czxid = reader.long()?;
    let mzxid = reader.long()?;
    let ctime = date(reader.long()?);
    let mtime = date(reader.long()?);
    let version = reader.int()?;
    let cversion = reader.int()?;
    let aversion = reader.int()?;
    let owner = reader.long()?;
    let length = reader.int()?;
    let children = reader.int()?;
    let pzxid = reader.long()?;
    Ok(format!(
        "cZxid = {czxid:#x}\nctime = {ctime}\nmZxid = {mzxid:#x}\nmtime = {mtime}\npZxid = {pzxid:#x}\ncversion = {cversion}\n\
         dataVersion = {version}\naclVersion = {aversion}\nephemeralOwner = {owner:#x}\ndataLength = {length}\nnumChildren = {children}\n"
    ))
}

/// Formats a time as Java prints a `Date` in UTC.
fn date(ms: i64) -> String {
    ottla_base::time_pattern::format_utc("EEE MMM dd HH:mm:ss zzz yyyy", ms)
}

/// Splits a line at whitespace, except inside quotes.
pub(crate) fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let quoted = matches!(first, '"' | '\'')
            .then(|| rest[1..].split_once(first))
            .flatten();
        let (word, after) =
            quoted.unwrap_or_else(|| rest.split_once(char::is_whitespace).unwrap_or((rest, "")));
        words.push(word.to_owned());
        rest = after.trim_start();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_javas() {
        assert_eq!(date(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(date(1_709_210_096_789), "Thu Feb 29 12:34:56 UTC 2024");
        assert_eq!(date(1_798_761_599_000), "Thu Dec 31 23:59:59 UTC 2026");
    }

    #[test]
    fn quotes_hold_words_together() {
        assert_eq!(
            words(" create  /a \"two words\" 'x y'"),
            ["create", "/a", "two words", "x y"]
        );
        assert!(words("  ").is_empty());
    }

    #[test]
    fn paths_are_those_below_the_chroot() {
        let root = Root::of("a:2181,b:2181/kafka/");
        let sent =
            |line: &str| Command::parse(&root, &words(line)).map(|(_, frame)| frame.into_bytes());
        assert!(
            sent("sync /brokers")
                .unwrap()
                .ends_with(b"\x0e/kafka/brokers")
        );
        assert!(sent("sync /").unwrap().ends_with(b"\x06/kafka"));
        assert_eq!(
            sent("sync brokers").unwrap_err(),
            "Path must start with / character"
        );

        let (mut command, _) = Command::parse(&root, &words("create /a")).unwrap();
        let mut output = Output::default();
        command.answered(0, b"\0\0\0\x08/kafka/a", &mut output);
        assert_eq!(output.stderr, "Created /a\n");
    }

    #[test]
    fn acls_are_sent_and_shown() {
        let sent = |line: &str| {
            Command::parse(&Root::default(), &words(line)).map(|(_, frame)| frame.into_bytes())
        };
        let mut acl = Writer::default();
        acl.int(1).int(5).string("digest").string("me:hash");

        let acl = acl.into_bytes();
        let set = sent("setAcl -v 2 /a digest:me:hash:rc").unwrap();
        assert!(set.ends_with(&[acl.as_slice(), &[0, 0, 0, 2]].concat()));
        let create = sent("create /a data digest:me:hash:rc").unwrap();
        assert!(create.ends_with(&[acl.as_slice(), &[0, 0, 0, 0]].concat()));
        assert!(
            sent("addauth digest me:secret")
                .unwrap()
                .ends_with(b"digest\0\0\0\x09me:secret")
        );
        assert_eq!(
            sent("setAcl /a world:r").unwrap_err(),
            "world:r does not have the form scheme:id:perm"
        );

        assert_eq!(
            sent("setAcl /a world:anyone:x").unwrap_err(),
            "Unknown perm type: x"
        );
        assert!(
            sent("addWatch /a")
                .unwrap_err()
                .starts_with("addWatch is not built")
        );

        let (mut command, _) = Command::parse(&Root::default(), &words("getAcl /a")).unwrap();
        let mut output = Output::default();
        let answer = [acl, vec![0; 68]].concat();
        assert!(matches!(
            command.answered(0, &answer, &mut output),
            Next::Done
        ));
        assert_eq!(output.stdout, "'digest,'me:hash\n: cr\n");
    }
}
