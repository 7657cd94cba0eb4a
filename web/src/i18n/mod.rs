//! Every sentence of the page: a key, and a table per language. A missing sentence does not
//! compile.

mod en;
mod ko;
pub mod particle;

use std::fmt::Display;

use self::particle::Particle;
use crate::playground::LessonFault;

/// The page's language. Texts are written in Korean first, and the English says the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lang {
    #[default]
    Ko,
    En,
}

impl Lang {
    pub const ALL: [Lang; 2] = [Lang::Ko, Lang::En];

    /// The value of the `lang` attribute, and of `?lang=`.
    pub fn tag(self) -> &'static str {
        match self {
            Lang::Ko => "ko",
            Lang::En => "en",
        }
    }

    /// Returns the language for a tag such as `en` or `en-GB`, or `None` if it is not supported.
    pub fn from_tag(tag: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|lang| tag == lang.tag() || tag.starts_with(&format!("{}-", lang.tag())))
    }

    /// Returns the user interface string `key` in this language.
    pub fn text(self, key: Text) -> &'static str {
        match self {
            Lang::Ko => ko::text(key),
            Lang::En => en::text(key),
        }
    }

    /// Returns `korean` or `english`, whichever is in this language. Use it for new messages.
    pub fn pick(self, korean: &'static str, english: &'static str) -> &'static str {
        if self == Lang::Ko { korean } else { english }
    }

    /// Returns a broker's label in this language, such as `broker 1`.
    pub fn broker(self, id: i32) -> String {
        format!("{} {id}", self.pick("브로커", "broker"))
    }

    /// Returns the translated text of `key`, with `values` in place of `{0}`, `{1}` and so on.
    /// `{0이}`, `{0을}` and `{0은}` append the form of that Korean particle which fits the value. `{0
    /// record}` appends the English noun, in the singular or plural.
    pub fn fill(self, key: Text, values: &[&dyn Display]) -> String {
        let mut parts = self.text(key).split('{');
        let mut sentence = parts.next().unwrap_or_default().to_owned();
        for (place, rest) in parts.filter_map(|part| part.split_once('}')) {
            let value = values[usize::from(place.as_bytes()[0] - b'0')].to_string();
            sentence += &match &place[1..] {
                "이" => particle::with(&value, Particle::Subject),
                "을" => particle::with(&value, Particle::Object),
                "은" => particle::with(&value, Particle::Topic),
                "로" => particle::with(&value, Particle::Toward),
                "" => value,
                noun if value == "1" => value + noun,
                noun => value + noun + "s",
            };
            sentence += rest;
        }
        sentence
    }

    /// Returns a terminal's display name in this language. Ids start at 0, but the number shown
    /// starts at 1.
    pub fn terminal(self, id: u8) -> String {
        format!("{} {}", self.text(Text::TerminalLabel), u16::from(id) + 1)
    }

    /// Returns a label such as "Stop broker 1" from `verb` and the broker's id, in the language's
    /// word order.
    pub fn about_broker(self, verb: Text, id: i32) -> String {
        match self {
            Lang::Ko => format!("브로커 {id} {}", self.text(verb)),
            Lang::En => format!("{} broker {id}", self.text(verb)),
        }
    }

    /// Explains why a file is not a valid lesson. A JSON syntax error is given in this language.
    /// Other problems stay in English, like the JSON keys that they name.
    pub fn lesson_fault(self, fault: &LessonFault) -> String {
        match (self, fault) {
            (Lang::Ko, LessonFault::NotJson { line, column }) => {
                format!("{line}번째 줄 {column}번째 글자부터 JSON이 아닙니다.")
            }
            _ => fault.to_string(),
        }
    }
}

/// The key of a translated string of the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Text {
    Title,
    Crumb,
    CrumbAttached,
    ToPlayground,
    ToServer,
    Console,
    OpenConsole,
    ConsoleWhy,
    Overview,
    Topics,
    FilterNames,
    AndMore,
    IsBehind,
    NoneBehind,
    ClusterCounts,
    CopyLink,
    CopiedLink,
    Light,
    Dark,
    Panes,
    Steps,
    Cluster,
    Groups,
    Terminal,
    Lessons,
    Goals,
    Solved,
    RuleBroken,
    Hint,
    Solution,
    Again,
    NoLesson,
    NoLink,
    StepsLead,
    StepTopic,
    StepTopicWhy,
    StepProduce,
    StepProduceWhy,
    StepConsume,
    StepConsumeWhy,
    StepLag,
    StepLagWhy,
    StepsFoot,
    BrokerDown,
    BrokerPaused,
    BrokerCutOff,
    BrokerJoining,
    Kill,
    Stop,
    Start,
    PauseBroker,
    Resume,
    CutOff,
    Reconnect,
    Follower,
    Replicas,
    NoLeader,
    Response,
    StepReplicas,
    StepReplicasWhy,
    Internal,
    Fold,
    NoTopic,
    NoTopicWhy,
    NoGroup,
    NoGroupWhy,
    Partition,
    Member,
    Committed,
    LogEnd,
    Lag,
    Records,
    Leader,
    LogStart,
    Clock,
    Play,
    Pause,
    Step,
    Speed,
    Paused,
    PausedHint,
    NextMoment,
    Timeline,
    Branch,
    OtherBuild,
    OpenTerminal,
    TerminalLabel,
    Composing,
    Interrupt,
    Dare,
    KillIt,
    Revive,
    NoMajority,
    Quiet,
    TypeHere,
    AwaitedHint,
    Starting,
    StartingWhy,
    Stopped,
    StoppedWhy,
    RewindToBefore,
    LinkToThis,
    Restart,
    Outdated,
    OutdatedWhy,
    Reload,
    LoadFailed,
    LoadFailedWhy,
    SpaceTime,
    Wire,
    Inspector,
    Close,
    Save,
    Files,
    Messages,
    NothingSaid,
    LeftOut,
    SpaceTimeHint,
    ChooseMessage,
    BytesOfMessage,
    Fields,
    Position,
    LastMinute,
    Verdict,
    WhoHadWhat,
    CaughtUp,
    CatchingUp,
    Load,
    LoadWhy,
    Rate,
    Keys,
    Par,
    Pace,
    PaceWhy,
    WorkMs,
    OwnLesson,
    OpenLesson,
    SaveProgress,
    Setups,
    SetupNothing,
    SetupGroup,
    SetupSlow,
    SetupDown,
    SetupMore,
    Foreseen,
    Otherwise,
    Legend,
    Present,
    PresentEnd,
    More,
    ShowsAll,
    LegendLeader,
    LegendWatermark,
    LegendEnd,
    LegendUncommitted,
    LegendOut,
    AllLessons,
    SoMany,
    StartHere,
    Next,
    Done,
    NextLesson,
    OwnSolved,
    Rerun,
    CopySolution,
    TypeAndRun,
    Wait,
    ChooseAnswer,
    GoOn,
    Alive,
    Slowly,
    SlowMotion,
    Replaying,
    StillEmpty,
    FirstRecord,
    Holds,
    BeginsAt,
    WasRead,
    StillHolds,
    NoElection,
    LostOne,
    LostMany,
    LostRecord,
    StillOpen,
    WasCommitted,
    WasAborted,
    WaitsAt,
    LostCount,
    RecordsLost,
    Offline,
    OfflineWhy,
    Elected,
    ElectedMany,
    Controls,
    Fenced,
    Died,
    Froze,
    WasCutOff,
    NoWrites,
    IsBack,
    ToCatchUp,
    LeftIsr,
    JoinedIsr,
    Rebalanced,
    QuietWhy,
    MarkTopic,
    MarkUnwell,
    MarkHealed,
    MarkElected,
    FormerLeader,
    NoReplica,
    Configure,
    Actions,
    PerSecond,
    WithoutGroup,
    Idle,
    Sharing,
    Running,
    TerminalHeight,
    ByButton,
    Try,
    Streams,
    SetupStreams,
    NoApplication,
    NoApplicationWhy,
    StartExample,
    AllGoTo,
    OneTaskHas,
    TasksWait,
    TopicMissing,
    ApplicationRuns,
    TaskCounts,
    KillInstance,
    AddInstance,
    TopicOf,
    GathersKeys,
    TaskEach,
    Results,
    RestoresStore,
    Store,
    Restoring,
    NoInstance,
    CommitIt,
    AbortIt,
    ReaderGets,
    Skips,
    Waits,
    Received,
    WaitsAtLso,
    GotAborted,
    TaskCount,
    IsOpen,
    EndedInCommit,
    EndedInAbort,
    ReadsUpTo,
    ProjectorKeys,
    LegendSuccession,
    LegendCommitted,
    LegendPosition,
    LegendStable,
    LegendProduce,
    LegendFetch,
    LegendControl,
    MarkAdded,
    MarkFailed,
    MarkKilled,
    About,
    GetIt,
    Undo,
    MarkBroken,
    SetupAcks,
    PlayAgain,
    AcksLesson,
    AcksBegin,
    AcksBeginWhy,
    AcksWritten,
    AcksWrittenWhy,
    AcksKilled,
    AcksKilledWhy,
    AcksEnd,
    AcksEndWhy,
    Connect,
    Sql,
    Keeps,
}
