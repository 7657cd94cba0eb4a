//! Boxed futures and tasks, which compile faster than generic ones.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// A future whose code is compiled once, in the crate that boxes it. An `async fn` is compiled
/// again in each crate that awaits it.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Starts a task on the current runtime, as `tokio::spawn` does, without compiling Tokio's
/// machinery for one more type of task.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

fn spawn_boxed(task: BoxFuture<'static, ()>) -> JoinHandle<()> {
    tokio::spawn(task)
}
