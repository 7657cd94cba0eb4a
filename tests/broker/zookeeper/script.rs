//! Requests as lines (`create /a data open 0`, `get /a watch`), and answers as text without the
//! server-specific parts.

use ottla_node::zookeeper::jute::{Malformed, Reader, Writer};

use crate::zookeeper::client::Answer;

/// Requests by their names: the operation, and its fields as they follow each other in the line and
/// on the wire (path or text, data, ACL, int, long, watch).
const REQUESTS: &[(&str, i32, &str)] = &[
    ("create", 1, "pdai"),
    ("create2", 15, "pdai"),
    ("container", 19, "pdai"),
    ("ttl", 21, "pdail"),
    ("delete", 2, "pi"),
    ("exists", 3, "pw"),
    ("get", 4, "pw"),
    ("set", 5, "pdi"),
    ("acl", 6, "p"),
    ("setacl", 7, "pai"),
    ("children", 8, "pw"),
    ("sync", 9, "p"),
    ("ping", 11, ""),
    ("children2", 12, "pw"),
    ("check", 13, "pi"),
    ("checkwatches", 17, "pi"),
    ("removewatches", 18, "pi"),
    ("auth", 100, "ipd"),
    ("ephemerals", 103, "p"),
    ("count", 104, "p"),
    ("addwatch", 106, "pi"),
    ("whoami", 107, ""),
];

/// The operation and the body of a line.
pub fn request(line: &str) -> (i32, Writer) {
    let mut body = Writer::default();
    let (name, rest) = line.split_once(' ').unwrap_or((line, ""));
    if let Some((_, op)) = [("multi", 14), ("reads", 22)]
        .into_iter()
        .find(|(multi, _)| *multi == name)
    {
        for (op, part) in rest.split("; ").map(request) {
            body.int(op).boolean(false).int(-1).append(part);
        }
        body.int(-1).boolean(true).int(-1);
        return (op, body);
    }

    let mut words = rest.split(' ');
    if name == "raw" {
        let op = words
            .next()
            .and_then(|op| op.parse().ok())
            .expect("a number");
        words.for_each(|byte| _ = body.byte(u8::from_str_radix(byte, 16).expect("hexadecimal")));
        return (op, body);
    }

    let known = REQUESTS.iter().find(|(known, ..)| *known == name);
    let (_, op, fields) = known.unwrap_or_else(|| panic!("no request `{name}`"));
    for field in fields.chars() {
        let word = words.next().unwrap_or_default();
        match field {
            'p' => body.string(word),
            'd' if word == "none" => body.buffer(None),
            'd' => body.buffer(Some(if word == "empty" {
                b""
            } else {
                word.as_bytes()
            })),
            'a' => acl(
                &mut body,
                if word == "open" {
                    "world:anyone:31"
                } else {
                    word
                },
            ),
            'i' => body.int(word.parse().expect("a number")),
            'l' => body.long(word.parse().expect("a number")),
            _ => body.boolean(word == "watch"),
        };
    }
    (*op, body)
}

/// `scheme:id:perms,…`; `nobody` for an empty list.
fn acl<'a>(body: &'a mut Writer, text: &str) -> &'a mut Writer {
    let entries: Vec<_> = text.split(',').filter(|text| *text != "nobody").collect();
    body.vector(entries.into_iter(), |body, entry| {
        let (id, perms) = entry.rsplit_once(':').expect("scheme:id:perms");
        let (scheme, id) = id.split_once(':').expect("scheme:id:perms");
        body.int(perms.parse().expect("a number"))
            .string(scheme)
            .string(id);
    })
}

/// Formats a server's response to `op`.
pub fn describe(op: i32, answer: Option<&Answer>) -> String {
    let Some(answer) = answer else {
        return "closed".to_owned();
    };
    let event = |body: &Vec<u8>| {
        let mut reader = Reader::new(body);
        let kind = reader.int();
        let state = reader.int();
        let path = reader.string();
        format!("event {kind:?} {state:?} {path:?}, ")
    };
    let events: String = answer.events.iter().map(event).collect();
    let mut reader = Reader::new(&answer.body);
    let body = body(op, &mut reader).unwrap_or_else(|_| format!("malformed {:?}", answer.body));
    let rest = if reader.is_empty() { "" } else { " and more" };
    match answer.error {
        0 => format!("{events}{body}{rest}"),
        error => format!("{events}error {error}{rest}"),
    }
}

fn body(op: i32, reader: &mut Reader<'_>) -> Result<String, Malformed> {
    if reader.is_empty() {
        return Ok("nothing".to_owned());
    }

    Ok(match op {
        1 | 9 => reader.string()?.to_owned(),
        15 | 19 | 21 => format!("{} {}", reader.string()?, stat(reader)?),
        3 | 5 | 7 => stat(reader)?,
        4 => format!(
            "{:?} {}",
            reader.buffer()?.map(String::from_utf8_lossy),
            stat(reader)?
        ),
        6 => {
            let acls =
                reader.vector(|reader| Ok((reader.int()?, reader.string()?, reader.string()?)))?;
            format!("{acls:?} {}", stat(reader)?)
        }
        8 | 103 => names(reader)?,
        12 => format!("{} {}", names(reader)?, stat(reader)?),
        14 | 22 => {
            let mut parts = String::new();
            loop {
                let op = reader.int()?;
                let is_done = reader.boolean()?;
                let error = reader.int()?;
                if is_done {
                    return Ok(parts);
                }

                let part = match op {
                    -1 => format!("{}", reader.int()?),
                    2 | 13 => "nothing".to_owned(),
                    op => body(op, reader)?,
                };
                parts.push_str(&format!("[{op} {error}: {part}] "));
            }
        }
        104 | 106 => reader.int()?.to_string(),
        107 => {
            let mut known = reader.vector(|reader| Ok((reader.string()?, reader.string()?)))?;
            known.sort_unstable();
            format!("{known:?}")
        }
        _ => "something".to_owned(),
    })
}

/// Apache ZooKeeper gives them in any order.
fn names(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let mut names = reader.vector(|reader| reader.string())?;
    names.sort_unstable();
    Ok(format!("{names:?}"))
}

/// Formats a `Stat`, showing only how its zxids and times compare with each other.
fn stat(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let czxid = reader.long()?;
    let mzxid = reader.long()?;
    let ctime = reader.long()?;
    let mtime = reader.long()?;
    let versions = (reader.int()?, reader.int()?, reader.int()?);
    let owned = reader.long()? != 0;
    let length = reader.int()?;
    let children = reader.int()?;
    let pzxid = reader.long()?;
    let order = (
        mzxid.cmp(&czxid),
        pzxid.cmp(&czxid),
        pzxid.cmp(&mzxid),
        mtime >= ctime,
    );
    Ok(format!(
        "versions {versions:?} owned {owned} length {length} children {children} {order:?}"
    ))
}
