//! The Processor API: code that sees one record at a time, with stores and a schedule.

use std::any::Any;
use std::marker::PhantomData;
use std::time::Duration;

use crate::state::{KeyValueStore, SessionStore, WindowStore, Writable};
use crate::task::{Punctuation, PunctuationType, Task, TaskId};
use crate::topology::NodeId;
use crate::{Data, ErrorKind, Record, RecordMetadata, Result, Serde, millis};

/// Takes records of `K` and `V`, and forwards records of `KOut` and `VOut`.
///
/// Each task has an instance of its own, which is dropped when the task moves or is rolled back.
/// Only the contents of stores outlive it.
pub trait Processor<K, V, KOut = K, VOut = V>: Send + 'static {
    /// Runs once the task's stores are restored.
    fn init(&mut self, _cx: &mut Context<'_, KOut, VOut>) -> Result {
        Ok(())
    }

    /// Processes one record. An error made with `Error::processing` is handled as
    /// `processing.exception.handler` specifies.
    fn process(&mut self, cx: &mut Context<'_, KOut, VOut>, record: Record<K, V>) -> Result;

    /// Runs when a punctuation of [`Context::schedule`] is due.
    fn punctuate(
        &mut self,
        _cx: &mut Context<'_, KOut, VOut>,
        _which: Punctuation,
        _timestamp: i64,
    ) -> Result {
        Ok(())
    }

    /// Forwards and stores what the processor has held back: see [`Context::hold_back`].
    #[doc(hidden)]
    fn flush(&mut self, _cx: &mut Context<'_, KOut, VOut>) -> Result {
        Ok(())
    }

    /// Returns an independent copy, or `None` if that is not supported. Only a simulation that
    /// rewinds asks for one, in [`StreamThread::fork`](crate::runtime::StreamThread::fork).
    fn fork(&self) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }
}

/// The handle through which a processor uses its stream task, for example to forward records. `K`
/// and `V` are the key and value types of the processor's output.
pub struct Context<'a, K, V> {
    pub(crate) task: &'a mut Task,
    pub(crate) node: NodeId,
    output: PhantomData<fn(K, V)>,
}

impl<'a, K: Data, V: Data> Context<'a, K, V> {
    /// Creates the context through which the processor at `node` forwards records and reaches its
    /// task's state stores.
    pub(crate) fn new(task: &'a mut Task, node: NodeId) -> Self {
        Self {
            task,
            node,
            output: PhantomData,
        }
    }

    /// Hands a record to all children, and returns when they have processed it, or with the first
    /// of their errors.
    pub fn forward(&mut self, record: Record<K, V>) -> Result {
        let Some(last) = self.children().len().checked_sub(1) else {
            return Ok(());
        };
        for index in 0..last {
            self.forward_to_nth(index, record.clone())?;
        }
        self.forward_to_nth(last, record)
    }

    /// Hands a record to the child of this name. Fails if there is none, or with that child's
    /// error.
    pub fn forward_to(&mut self, child: &str, record: Record<K, V>) -> Result {
        let nodes = &self.task.plan.topology.nodes;
        match self
            .children()
            .iter()
            .position(|id| nodes[*id].name == child)
        {
            Some(index) => self.forward_to_nth(index, record),
            None => Err(ErrorKind::Topology
                .because(format!("{} has no child {child}", nodes[self.node].name))),
        }
    }

    /// Forwards a record only to this processor's child node at `index`.
    pub(crate) fn forward_to_nth(&mut self, index: usize, record: Record<K, V>) -> Result {
        self.task
            .deliver(self.children()[index], record.timestamp, &mut Some(record))
    }

    /// Returns the topology nodes directly downstream of this processor.
    fn children(&self) -> &[NodeId] {
        &self.task.plan.topology.nodes[self.node].children
    }

    /// Returns a key-value store that is connected to this processor. Fails if there is none of
    /// this name and kind.
    pub fn key_value_store<SK: Serde, SV: Serde>(
        &mut self,
        name: &str,
    ) -> Result<KeyValueStore<SK, SV, Writable<'_>>> {
        KeyValueStore::new(Writable::by_name(self.task, self.node, name)?)
    }

    /// Returns a window store that is connected to this processor. Fails if there is none of this
    /// name and kind.
    pub fn window_store<SK: Serde, SV: Serde>(
        &mut self,
        name: &str,
    ) -> Result<WindowStore<SK, SV, Writable<'_>>> {
        WindowStore::new(Writable::by_name(self.task, self.node, name)?)
    }

    /// Returns a session store that is connected to this processor. Fails if there is none of this
    /// name and kind.
    pub fn session_store<SK: Serde, SV: Serde>(
        &mut self,
        name: &str,
    ) -> Result<SessionStore<SK, SV, Writable<'_>>> {
        SessionStore::new(Writable::by_name(self.task, self.node, name)?)
    }

    /// Schedules calls of [`Processor::punctuate`] at this interval. Missed intervals are skipped.
    pub fn schedule(&mut self, interval: Duration, clock: PunctuationType) -> Punctuation {
        self.task
            .schedule
            .add(self.node, millis(interval), clock, self.task.wall_clock)
    }

    /// Cancels a periodic punctuation that was set up with [`Self::schedule`].
    pub fn cancel(&mut self, punctuation: Punctuation) {
        self.task.schedule.cancel(punctuation);
    }

    /// Asks for a commit soon, ahead of `commit.interval.ms`.
    pub fn commit(&mut self) {
        self.task.wants_commit = true;
    }

    /// Asks for a call of [`Processor::flush`] before the next commit, so that the processor can
    /// work on many records at once.
    #[doc(hidden)]
    pub fn hold_back(&mut self) {
        self.task.holding.insert(self.node);
    }

    /// Returns the topic, partition and offset of the current input record, or `None` in a
    /// punctuation.
    pub fn record_metadata(&self) -> Option<&RecordMetadata> {
        self.task.metadata.as_ref()
    }

    /// Returns the task that runs this instance of the processor.
    pub fn task_id(&self) -> TaskId {
        self.task.id
    }

    /// Returns the highest timestamp that the task has seen; −1 before its first record.
    pub fn stream_time(&self) -> i64 {
        self.task.inputs.stream_time()
    }

    /// Returns the wall-clock time, in ms since 1970.
    pub fn wall_clock_time(&self) -> i64 {
        self.task.wall_clock
    }
}

/// A type-erased call from a task to a processor.
pub(crate) enum Call<'a> {
    Init,
    /// Holds an `Option<Record<K, V>>`, so that a record moves on without an allocation.
    Process(&'a mut dyn Any),
    Punctuate(Punctuation, i64),
    Flush,
}

pub(crate) type BoxedProcessor = Box<dyn ErasedProcessor>;

/// A processor with its key and value types erased, so that a task can hold it as a trait object.
pub(crate) trait ErasedProcessor: Send {
    /// Invokes the processor method that `call` selects, for `node` of `task`.
    fn call(&mut self, task: &mut Task, node: NodeId, call: Call<'_>) -> Result;

    /// Copies the processor with its state, or returns `None` if it cannot be copied.
    fn fork(&self) -> Option<BoxedProcessor>;
}

/// An adapter that makes a typed `Processor` usable as `ErasedProcessor`.
struct ProcessorAdapter<P, Types>(P, PhantomData<Types>);

/// Boxes a processor and erases its key and value types.
pub(crate) fn box_processor<K: Data, V: Data, KOut: Data, VOut: Data>(
    processor: impl Processor<K, V, KOut, VOut>,
) -> BoxedProcessor {
    Box::new(ProcessorAdapter(
        processor,
        PhantomData::<(K, V, KOut, VOut)>,
    ))
}

impl<K: Data, V: Data, KOut: Data, VOut: Data, P: Processor<K, V, KOut, VOut>> ErasedProcessor
    for ProcessorAdapter<P, (K, V, KOut, VOut)>
{
    /// Dispatches a type-erased call to the wrapped processor. Fails if a record has the wrong key
    /// or value type.
    fn call(&mut self, task: &mut Task, node: NodeId, call: Call<'_>) -> Result {
        let cx = &mut Context::new(task, node);
        match call {
            Call::Init => self.0.init(cx),
            Call::Punctuate(which, timestamp) => self.0.punctuate(cx, which, timestamp),
            Call::Flush => self.0.flush(cx),
            Call::Process(slot) => {
                match slot.downcast_mut().and_then(Option::take) {
                    Some(record) => self.0.process(cx, record),
                    None => Err(ErrorKind::Topology
                        .because("a node's parent forwards records of other types")),
                }
            }
        }
    }

    /// Returns a copy of the processor, or `None` if it cannot be copied.
    fn fork(&self) -> Option<BoxedProcessor> {
        self.0.fork().map(box_processor)
    }
}

/// A stateless processor that calls a closure for each record. All tasks share the closure.
pub(crate) struct StatelessProcessor<K, V, KOut, VOut>(
    pub std::sync::Arc<dyn Fn(&mut Context<'_, KOut, VOut>, Record<K, V>) -> Result + Send + Sync>,
);

impl<K: Data, V: Data, KOut: Data, VOut: Data> Processor<K, V, KOut, VOut>
    for StatelessProcessor<K, V, KOut, VOut>
{
    /// Processes the record by calling the wrapped closure.
    fn process(&mut self, cx: &mut Context<'_, KOut, VOut>, record: Record<K, V>) -> Result {
        (self.0)(cx, record)
    }

    /// Clones the processor for a copy of its task. Returns an `Option` because other kinds of
    /// processor may not be cloneable; this kind always is.
    fn fork(&self) -> Option<Self> {
        Some(Self(self.0.clone()))
    }
}
