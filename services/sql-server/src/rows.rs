//! The result of a running query, as a bounded channel: a slow reader slows the scan down.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;
use ottla_process::panics::contain_future;
use ottla_process::tasks::spawn;
use ottla_sql::{Type, Value};
use tokio::sync::mpsc;

use crate::error::{Code, Result};

/// Batches that a query may be ahead of its reader.
const ITEMS_MAX: usize = 2;
/// A batch is sent once it has about so many bytes.
pub(crate) const ITEM_BYTES: usize = 1 << 20;

/// The kind of a running query: bounded, push or `PRINT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueryKind {
    Bounded,
    Push,
    /// The output of `PRINT`, which has lines and no columns.
    Print,
}

/// One message in the result stream of a query.
#[derive(Debug, PartialEq)]
pub(crate) enum Item<V = Value> {
    /// The final columns, where the first were a guess. Only progress comes before.
    Columns(Vec<(String, Type)>),
    Rows(Vec<Row<V>>),
    Lines(Vec<String>),
    /// A hint, or a report of records that were skipped.
    Notice(String),
    /// The progress of a scan, counted in offsets.
    Progress {
        done: u64,
        total: u64,
    },
    LimitReached,
}

/// A row of a query's result: its column values, and whether it is a tombstone.
#[derive(Debug, PartialEq)]
pub(crate) struct Row<V = Value> {
    pub(crate) values: Vec<V>,
    pub(crate) is_tombstone: bool,
}

/// The result stream of a running query, with its id and columns. Dropping it ends the query; an
/// error is its last item.
#[derive(Debug)]
pub(crate) struct Rows {
    pub(crate) id: String,
    pub(crate) kind: QueryKind,
    pub(crate) columns: Vec<(String, Type)>,
    /// Whether the columns are provisional, so that [`Item::Columns`] will follow.
    pub(crate) is_guess: bool,
    /// For each column of a pull query, whether it is a key of its table.
    pub(crate) keys: Vec<bool>,
    /// The `LIMIT` of a pull query on a stream, which ksqlDB ends as it does a push query.
    pub(crate) stream_limit: Option<u64>,
    items: mpsc::Receiver<Result<Item>>,
}

/// The sending end of the bounded channel that carries a query's results.
#[derive(Debug)]
pub(crate) struct Output<T = Item>(mpsc::Sender<Result<T>>);

impl Rows {
    /// Runs the query `id` by calling `work` in a background task. Returns the stream of results
    /// that `work` sends to its `Output`.
    pub(crate) fn spawn<Work: Future<Output = Result> + Send + 'static>(
        id: String,
        kind: QueryKind,
        columns: Vec<(String, Type)>,
        work: impl FnOnce(Output) -> Work,
    ) -> Self {
        Self {
            id,
            kind,
            columns,
            is_guess: false,
            keys: Vec::new(),
            stream_limit: None,
            items: Output::spawn(work),
        }
    }

    /// Waits until the query's result columns are final, if so far they were only guessed from
    /// sample records. Any query output that arrives before the final columns is discarded.
    pub(crate) async fn settle(&mut self) -> Result {
        while self.is_guess
            && let Some(item) = self.items.recv().await
        {
            if let Item::Columns(columns) = item? {
                self.columns = columns;
                self.is_guess = false;
            }
        }
        Ok(())
    }
}

impl Stream for Rows {
    type Item = Result<Item>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.items.poll_recv(context)
    }
}

impl<T: Send + 'static> Output<T> {
    /// Runs `work` in a task, and returns the receiver of the items that it sends. The task stops
    /// when the receiver is dropped.
    pub(crate) fn spawn<Work: Future<Output = Result> + Send + 'static>(
        work: impl FnOnce(Self) -> Work,
    ) -> mpsc::Receiver<Result<T>> {
        let (sender, items) = mpsc::channel(ITEMS_MAX);
        let work = contain_future(work(Self(sender.clone())));
        spawn(async move {
            let outcome = tokio::select! {
                outcome = work => outcome.unwrap_or_else(|panic| Err(panic.into())),
                () = sender.closed() => return,
            };
            if let Err(error) = outcome {
                _ = sender.send(Err(error)).await;
            }
        });
        items
    }

    /// Returns a future that completes when the reader of the query's results goes away. Drop the
    /// future when the query finishes, since it keeps the result channel open.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<T> {
        let sender = self.0.clone();
        async move { sender.closed().await }
    }

    /// Sends one item of a query's result to its reader. Fails if the reader has gone.
    pub(crate) async fn send(&self, item: T) -> Result {
        self.0
            .send(Ok(item))
            .await
            .map_err(|_| Code::Server.because("The query's reader has gone."))
    }
}
