//! [`Lesson`]: a level as data, and how far a playground has come with it.
//!
//! A lesson is one JSON file, which `docs/lessons.md` describes. Its commands are lines as a
//! visitor types them; `#2` goes on in terminal 2, `^C` and `^D` are those keys, and `+5` waits for
//! five virtual seconds. A setup that begins with `#brokers 1` has so many brokers beside a
//! separate controller.

mod about;
pub(crate) mod check;
pub(crate) mod course;
pub(crate) mod guide;

use std::fmt;

use ottla_base::small_map::SmallSet;
use ottla_base::time::Instant;
use ottla_node::trace::TraceEvent;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::about::About;
use super::goal::{Causes, Goal, Sight, headline};
use super::moments::Watcher;
use super::observations::Observations;
use super::receipts::Receipts;
use super::shell::Terminal;
use super::sketch::Polls;
use super::verdicts::Verdicts;
use super::view::replica_holders;
use super::{Input, Machines, MomentKind, NodeLayout, Session, View};

/// The time between two lines of a script, in virtual µs.
const LINE_US: u64 = 3_000_000;
/// The interval at which goals are checked, in virtual µs.
const LOOK_US: u64 = 250_000;
/// Longer files are not read.
const TEXT_MAX: usize = 200_000;
/// Seconds that a lesson may wait at once.
const WAIT_MAX: u64 = 600;
/// The beginning of the line by which a setup chooses its nodes.
const BROKERS: &str = "#brokers ";

/// An interactive exercise read from a JSON file: its setup commands, goals, solution and texts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lesson {
    pub seed: u64,
    /// Lines typed before the lesson begins.
    pub setup: Vec<String>,
    /// Conditions to reach, in order.
    pub goals: Vec<Goal>,
    /// The goals that it had before a change, which its students' older links still name.
    pub former_goals: Vec<Goal>,
    /// Conditions that must never hold.
    pub forbid: Vec<Goal>,
    /// Lines that reach the goals.
    pub solution: Vec<String>,
    /// Lines that a visitor might try after misunderstanding the lesson.
    pub wrong: Vec<String>,
    /// For each goal, how many lines of the solution lead to it. Empty if the file does not say.
    pub parts: Vec<usize>,
    /// The lesson's diagram: a name and cells in each row, as in `P0: 0 1 2`. `|HW` is a named
    /// line, `^c1` a flag, `~3` an uncommitted record, `x3` a lost one, and `_` a gap.
    pub picture: Vec<String>,
    /// The records that its questions are about.
    pub about: Vec<About>,
    /// Its prose, by language.
    pub texts: Vec<(String, LessonText)>,
}

/// The prose of a lesson in one language.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LessonText {
    pub title: String,
    /// Paragraphs, with code between backquotes.
    pub intro: Vec<String>,
    /// One sentence for each goal.
    pub goals: Vec<String>,
    /// One sentence for each forbidden condition.
    pub forbid: Vec<String>,
    /// A hint for each goal.
    pub hints: Vec<String>,
    /// Questions asked during the lesson.
    pub predictions: Vec<Prediction>,
}

/// A lesson's multiple-choice question about what will happen next. The simulation pauses while it
/// is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prediction {
    /// The number of goals that are reached before the question is asked.
    pub after: usize,
    pub question: String,
    pub choices: Vec<String>,
    /// The index of the correct choice.
    pub right: usize,
    /// The explanation of the correct choice.
    pub why: String,
}

/// An error in a lesson's file: invalid JSON or an invalid field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LessonFault {
    /// The position of a JSON syntax error, counted from 1.
    NotJson { line: usize, column: usize },
    /// A message about an invalid field.
    Content(String),
}

impl Lesson {
    /// Parses a lesson from the text of its JSON file.
    pub fn parse(text: &str) -> Result<Self, LessonFault> {
        if text.len() > TEXT_MAX {
            return Err(LessonFault::Content(format!(
                "it is longer than {TEXT_MAX} bytes"
            )));
        }

        // The page puts this character for bytes that it cannot decode.
        if let Some(at) = text.lines().position(ottla_text::encoding::is_garbled) {
            return Err(LessonFault::Content(format!(
                "line {} is not UTF-8: save the file as UTF-8",
                at + 1
            )));
        }

        let json: Value = serde_json::from_str(text).map_err(|error| {
            // The parser counts bytes, and an editor counts letters.
            let line = text.lines().nth(error.line().saturating_sub(1));
            let letters = line.unwrap_or_default().char_indices();
            LessonFault::NotJson {
                line: error.line(),
                column: letters
                    .take_while(|(at, _)| *at < error.column())
                    .count()
                    .max(1),
            }
        })?;
        let mut lowered = json.clone();
        lowercase_keys(&mut lowered);

        // A member with capitals may be its author's note, as `"About": "by Kim"` is.
        Self::from_json(&lowered)
            .or_else(|error| Self::from_json(&json).map_err(|_| LessonFault::Content(error)))
    }

    /// Builds a lesson from parsed JSON. The error names the JSON member that is wrong.
    fn from_json(json: &Value) -> Result<Self, String> {
        let goals = |name: &str| -> Result<Vec<Goal>, String> {
            strings(json, name)?
                .iter()
                .map(|text| text.parse().map_err(|error| format!("{name}: {error}")))
                .collect()
        };
        let seed = json
            .get("seed")
            .ok_or("seed: a number is missing")?
            .as_u64();
        let mut lesson = Self {
            seed: seed.ok_or("seed: it is to be a whole number from 0 on, without quotes")?,
            setup: strings(json, "setup")?,
            goals: goals("goals")?,
            former_goals: goals("former_goals")?,
            forbid: goals("forbid")?,
            solution: Vec::new(),
            parts: Vec::new(),
            wrong: strings(json, "wrong")?,
            picture: strings(json, "picture")?,
            about: Vec::new(),
            texts: Vec::new(),
        };

        if lesson.goals.is_empty() {
            return Err("goals: there is none".to_owned());
        }
        lesson.read_solution(json)?;
        lesson.about = objects(json, "about", |item| About::read(item, lesson.goals.len()))?;
        if let Some(row) = lesson.picture.iter().find(|row| !row.contains(": ")) {
            return Err(format!(
                "picture: {row}: a name is missing, as in `P0: 0 1 2`"
            ));
        }

        for language in ["ko", "en"] {
            if let Some(json) = json.get(language) {
                let text = LessonText::read(json, &lesson)
                    .map_err(|error| format!("{language}: {error}"))?;
                lesson.texts.push((language.to_owned(), text));
            }
        }

        if lesson.texts.is_empty() {
            Err("it says nothing, neither in `ko` nor in `en`".to_owned())
        } else {
            Ok(lesson)
        }
    }

    /// Loads the shell commands that solve the lesson from the `solution` field of its JSON. The
    /// field is either one list of commands or a list for each goal.
    fn read_solution(&mut self, json: &Value) -> Result<(), String> {
        match json.get("solution") {
            Some(Value::Array(parts)) if matches!(parts.first(), Some(Value::Array(_))) => {
                if parts.len() != self.goals.len() {
                    return Err(format!(
                        "solution: {} lists for {} goals",
                        parts.len(),
                        self.goals.len()
                    ));
                }
                for part in parts {
                    self.solution.extend(texts(part, "solution")?);
                    self.parts.push(self.solution.len());
                }
            }
            _ => self.solution = strings(json, "solution")?,
        }
        Ok(())
    }

    /// Counts the lines that a learner would type to follow the lesson's model solution. Waits,
    /// terminal switches and control keys do not count.
    pub fn par(&self) -> usize {
        self.solution
            .iter()
            .filter(|line| !line.starts_with(['+', '#', '^']))
            .count()
    }

    /// Starts a session and runs the lesson's setup in it.
    pub fn begin(&self) -> Session {
        self.begin_with(None)
    }

    /// Starts a session and runs the lesson's setup in it. `parts` supplies the optional Connect
    /// and SQL components.
    pub fn begin_with(&self, parts: Option<Box<dyn crate::parts::Parts>>) -> Session {
        let brokers = self
            .setup
            .first()
            .and_then(|line| line.strip_prefix(BROKERS)?.parse().ok());
        let session = match brokers {
            Some(brokers) => Session::with_nodes(self.seed, NodeLayout::Separate(brokers)),
            None => Session::new(self.seed),
        };
        let mut session = session.with_parts(parts);
        type_lines(&mut session, &self.setup[usize::from(brokers.is_some())..]);

        if !self.setup.is_empty() {
            session.input(Input::Line {
                terminal: 0,
                text: "clear".to_owned(),
            });
        }

        session.input(Input::Learn {
            goals: self.goals.clone(),
            forbid: self.forbid.clone(),
        });
        session
    }
}

impl fmt::Display for LessonFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotJson { line, column } => {
                write!(f, "from line {line}, column {column} on it is no JSON")
            }
            Self::Content(what) => f.write_str(what),
        }
    }
}

impl LessonText {
    /// Parses one translation of a playground lesson from JSON. Fails unless it describes each goal
    /// of `lesson`, and each situation that the learner must avoid.
    fn read(json: &Value, lesson: &Lesson) -> Result<Self, String> {
        let Some(Value::String(title)) = json.get("title") else {
            return Err("title: a text is missing".to_owned());
        };
        let of_each = |name: &str, goals: &[Goal]| {
            let texts = strings(json, name)?;
            if texts.len() == goals.len() {
                Ok(texts)
            } else {
                Err(format!(
                    "{name}: {} texts for {} goals",
                    texts.len(),
                    goals.len()
                ))
            }
        };
        Ok(Self {
            title: title.clone(),
            intro: strings(json, "intro")?,
            goals: of_each("goals", &lesson.goals)?,
            forbid: of_each("forbid", &lesson.forbid)?,
            hints: of_each("hints", &lesson.goals)?,
            predictions: objects(json, "predict", |item| {
                Prediction::read(item, lesson.goals.len())
            })?,
        })
    }
}

impl Prediction {
    /// Parses a lesson's multiple-choice question from JSON. The question is asked before one of
    /// the lesson's goals; `goals` is their count, for checking that index.
    fn read(json: &Value, goals: usize) -> Result<Self, String> {
        let text = |name: &str| match json.get(name) {
            Some(Value::String(text)) => Ok(text.clone()),
            _ => Err(format!("{name}: a text is missing")),
        };
        let choices = strings(json, "choices")?;
        Ok(Self {
            after: read_index(json, "before", goals)?,
            question: text("question")?,
            right: read_index(json, "right", choices.len())?,
            choices,
            why: text("why")?,
        })
    }
}

/// Makes a lesson's JSON keys case-insensitive by lower-casing them recursively. Otherwise a key
/// such as `Setup` would be silently ignored as unknown.
fn lowercase_keys(json: &mut Value) {
    match json {
        Value::Object(members) => {
            // Capitals sort first, so of equal names the one written in lower case wins.
            for (name, mut value) in std::mem::take(members) {
                lowercase_keys(&mut value);
                members.insert(name.to_ascii_lowercase(), value);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(lowercase_keys),
        _ => {}
    }
}

/// Reads the JSON member `name` as a number from 1 to `max`, and returns it as a zero-based index.
fn read_index(json: &Value, name: &str, max: usize) -> Result<usize, String> {
    let number = json[name]
        .as_u64()
        .and_then(|number| usize::try_from(number).ok());
    let number = number.filter(|number| (1..=max).contains(number));
    number
        .map(|number| number - 1)
        .ok_or_else(|| format!("{name}: a number from 1 to {max} is wanted"))
}

/// Parses each item of the JSON array in the member `name` with `read`. A missing member gives an
/// empty list.
fn objects<T>(
    json: &Value,
    name: &str,
    read: impl Fn(&Value) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let all = match json.get(name) {
        None => Ok(Vec::new()),
        Some(Value::Array(items)) => items.iter().map(read).collect(),
        Some(_) => Err("a list is wanted".to_owned()),
    };
    all.map_err(|error| format!("{name}: {error}"))
}

/// Reads a list of strings. A missing list is empty.
fn strings(json: &Value, name: &str) -> Result<Vec<String>, String> {
    json.get(name)
        .map_or(Ok(Vec::new()), |list| texts(list, name))
}

/// Reads a JSON array of strings; `name` is only for the error message.
fn texts(list: &Value, name: &str) -> Result<Vec<String>, String> {
    let error = || format!("{name}: a list of texts is wanted");
    let Value::Array(items) = list else {
        return Err(error());
    };
    let text = |item: &Value| match item {
        Value::String(text) => Ok(text.clone()),
        _ => Err(error()),
    };
    items.iter().map(text).collect()
}

/// Enters command lines into the playground session, waiting for the output of each before the
/// next.
pub fn type_lines(session: &mut Session, lines: &[String]) {
    type_slowly(session, lines, 0);
}

/// Types a lesson's command lines into the session's terminals, with an extra pause of `pause_us`
/// virtual microseconds after each.
pub fn type_slowly(session: &mut Session, lines: &[String], pause_us: u64) {
    let mut terminal = 0;
    for line in lines {
        let mut wait_us = LINE_US;
        if let Some(number) = line
            .strip_prefix('#')
            .and_then(|rest| rest.parse::<u8>().ok())
        {
            terminal = number.saturating_sub(1);
            session.input(Input::OpenTerminal { terminal });
            continue;
        }

        match line.as_str() {
            "^C" => session.input(Input::Interrupt { terminal }),
            "^D" => session.input(Input::EndOfInput { terminal }),
            _ => match seconds_to_wait(line) {
                Some(seconds) => wait_us = seconds * 1_000_000,
                None => session.input(Input::Line {
                    terminal,
                    text: line.clone(),
                }),
            },
        }
        session.advance(session.now_us() + wait_us + pause_us);
    }
}

/// Parses a lesson's wait line, such as `+5`, into seconds, capped at `WAIT_MAX`. Returns `None`
/// for any other line.
fn seconds_to_wait(line: &str) -> Option<u64> {
    line.strip_prefix('+')?
        .parse::<u64>()
        .ok()
        .map(|seconds| seconds.min(WAIT_MAX))
}

/// A visitor's progress through a lesson.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The responses that producers have received since the lesson began.
    receipts: Receipts,
    causes: Causes,
    /// Brokers that have had a replica since it began.
    pub(crate) holders: SmallSet<i32>,
    /// Only in a lesson about the time that a consumer takes.
    pub(crate) polls: Option<Polls>,
    pub(crate) observations: Observations,
    goals: Vec<Goal>,
    forbid: Vec<Goal>,
    reached: ProgressView,
    look_at_us: u64,
}

/// A lesson's progress, for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressView {
    /// The time at which each goal was reached, in virtual µs. Goals are reached in order.
    pub done_us: Vec<u64>,
    /// The index of the forbidden condition that came true, and when.
    pub broken: Option<(usize, u64)>,
    /// The next goal cannot be reached any more, unless something is undone.
    pub is_stuck: bool,
    /// Lines that were typed until the last goal was reached.
    pub lines: usize,
}

impl Progress {
    /// Starts tracking a lesson whose `goals` must be reached in order, while no condition in
    /// `forbid` may come true.
    pub(crate) fn new(goals: Vec<Goal>, forbid: Vec<Goal>) -> Self {
        let polls = goals
            .iter()
            .any(Goal::needs_slow_consumer)
            .then(Polls::default);
        let observations = Observations::for_goals(&goals);
        Self {
            goals,
            forbid,
            polls,
            observations,
            ..Self::default()
        }
    }

    /// Returns the learner's progress through the lesson's goals, for the page to show.
    pub(crate) fn view(&self) -> &ProgressView {
        &self.reached
    }

    /// Returns the consumer group named by the lesson's first goal about lag status, if it has such
    /// a goal.
    pub(crate) fn judged_group(&self) -> Option<&str> {
        self.goals.iter().find_map(|goal| {
            if let Goal::Status { group, .. } = goal {
                Some(&**group)
            } else {
                None
            }
        })
    }

    /// Adds one to the number of command lines that the user has needed for the lesson. Counting
    /// stops once all its goals are reached.
    pub(crate) fn typed(&mut self) {
        self.reached.lines += usize::from(self.reached.done_us.len() < self.goals.len());
    }

    /// Notes for the lesson that a group member has crashed, if the program killed in `terminal`
    /// belonged to a consumer group.
    pub(crate) fn killed(&mut self, terminal: &Terminal) {
        if let Some(group) = terminal
            .option("--group")
            .or_else(|| terminal.option("group.id"))
        {
            self.causes.crash(group);
        }
    }

    /// Records the brokers' trace events, such as offset commits, on which the lesson's goals
    /// depend.
    pub(crate) fn hear(&mut self, world: &Machines, traces: &[(Instant, i32, TraceEvent)]) {
        if let Some(polls) = &mut self.polls {
            polls.notice(world);
        }
        for (_, host, event) in traces {
            self.causes.hear(world, *host, event);
            if let (Some(polls), TraceEvent::OffsetCommitted { group, .. }) =
                (&mut self.polls, event)
            {
                polls.commit(world, group);
            }
        }
    }

    /// Tells whether an open goal or a rule is about the records in a log.
    pub(crate) fn needs_records(&self) -> bool {
        let open = self.goals.iter().skip(self.reached.done_us.len());
        open.chain(&self.forbid).any(Goal::needs_records)
    }

    /// Tells whether it is time to check the lesson's goals again, and if so schedules the
    /// following check. Returns false once the lesson is over.
    pub(crate) fn is_due(&mut self, now_us: u64) -> bool {
        let is_over =
            self.reached.done_us.len() == self.goals.len() || self.reached.broken.is_some();
        let is_due = !is_over && now_us >= self.look_at_us;
        if is_due {
            self.look_at_us = now_us + LOOK_US;
        }
        is_due
    }

    /// Updates a playground lesson's progress from the cluster's state. Notifies `watcher` when the
    /// learner reaches a goal or causes something that the lesson forbids. `of_parts` evaluates a
    /// goal about Connect or SQL.
    pub(crate) fn look(
        &mut self,
        world: &Machines,
        view: &View,
        terminals: &[Terminal],
        verdicts: &Verdicts,
        of_parts: &dyn Fn(&str) -> bool,
        watcher: &mut Watcher,
    ) {
        let now_us = view.now_us;
        self.receipts.gather(world, &view.topics);
        if let Some(polls) = &mut self.polls {
            polls.look(world);
        }
        replica_holders(view).for_each(|broker| _ = self.holders.insert(broker));
        let sight = &Sight {
            topics: &view.topics,
            groups: &view.groups,
            applications: &view.applications,
            readings: terminals.iter().flat_map(Terminal::readings).collect(),
            receipts: &self.receipts,
            terminals,
            world,
            causes: &self.causes,
            observations: &self.observations,
            scaling: &watcher.scaling,
            deliveries: &watcher.deliveries,
            verdicts,
        };

        let holds = |goal: &Goal| match goal {
            Goal::Part(words) => of_parts(words),
            goal => goal.holds(sight),
        };
        if let Some(broken) = self.forbid.iter().position(holds) {
            self.reached.broken = Some((broken, now_us));
            return watcher.note(now_us, MomentKind::Broken, self.forbid[broken].to_string());
        }

        let mut news = None;
        while let Some(goal) = self
            .goals
            .get(self.reached.done_us.len())
            .filter(|goal| holds(goal))
        {
            self.reached.done_us.push(now_us);
            news = headline::of(goal, sight).or(news);
        }
        let next = self.goals.get(self.reached.done_us.len());
        self.reached.is_stuck = next.is_some_and(|goal| goal.is_out_of_reach(sight));
        news.into_iter()
            .for_each(|headline| watcher.announce(now_us, headline));
    }
}

#[cfg(test)]
mod tests;
