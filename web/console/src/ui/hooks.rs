//! Hooks: the address, data that is kept fresh, and futures that end with their component.

use std::any::Any;
use std::cell::RefCell;
use std::marker::PhantomData;
use std::rc::{Rc, Weak};

use futures_util::future::LocalBoxFuture;
use yew::prelude::*;

use super::layout::fragment;
use super::text::problem;
use crate::browser::task::Task;
use crate::browser::{clock, document};
use crate::model::problem::{Outcome, Problem};
use crate::model::route::Route;
use crate::model::words::t;

/// The pause before a one-time load is retried after a transient problem.
const RETRY_MS: u32 = 3_000;
/// The usual time until a change has reached all brokers.
const SETTLE_MS: u32 = 700;

thread_local! {
    static LOADERS: RefCell<Vec<Weak<Loader>>> = RefCell::default();
}

/// The language of the page, as a context.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Language {
    pub is_korean: bool,
}

/// Has the calling component drawn again when the language changes, with the state that it has.
#[hook]
pub(crate) fn use_language() {
    use_context::<Language>();
}

/// Returns the console's current route to the calling component.
#[hook]
pub(crate) fn use_route() -> Route {
    use_language();
    use_context::<Route>().expect("the frame provides the route")
}

/// Returns a handle with which a component runs one future at a time. The future is stopped when
/// the component is unmounted.
#[hook]
pub(crate) fn use_task() -> Task {
    let task = Task::clone(&use_memo((), |()| Task::default()));
    let own = task.clone();
    use_effect_with((), move |()| move || own.stop());
    task
}

/// Loads a component's data with `load`. It reloads when `deps` change, after each change that the
/// user makes, and every `every_ms` unless that is 0. All inputs of `load` must be in `deps`.
#[hook]
pub(crate) fn use_load<D, T, F, L>(deps: D, every_ms: u32, load: L) -> Load<T>
where
    D: Clone + PartialEq + 'static,
    T: 'static,
    F: Future<Output = Outcome<T>> + 'static,
    L: Fn(D) -> F + 'static,
{
    use_language();
    let redraw = use_force_update();
    let loader = use_memo(deps, |deps| {
        let deps = deps.clone();
        let erased = move || -> LocalBoxFuture<'static, _> {
            let value = load(deps.clone());
            Box::pin(async { Ok(Rc::new(value.await?) as Rc<dyn Any>) })
        };
        Loader::start(Box::new(erased), every_ms, redraw)
    });
    Load(Rc::clone(&loader), PhantomData)
}

/// Loads everything on the page again.
pub(crate) fn reload_all() {
    let reload = || {
        let loaders: Vec<_> =
            LOADERS.with_borrow(|loaders| loaders.iter().filter_map(Weak::upgrade).collect());
        loaders.iter().for_each(Loader::run);
    };
    reload();
    wasm_bindgen_futures::spawn_local(async move {
        clock::sleep(SETTLE_MS).await;
        reload();
    });
}

/// A component's handle to data that is loaded asynchronously. It gives the last value loaded, and
/// the error if the last attempt failed.
pub(crate) struct Load<T>(Rc<Loader>, PhantomData<T>);

/// The state behind the UI hook that loads data asynchronously and refreshes it: the loading
/// function, the interval, and the latest value and error. The value's type is erased.
struct Loader {
    load: Box<dyn Fn() -> LocalBoxFuture<'static, Outcome<Rc<dyn Any>>>>,
    every_ms: u32,
    redraw: UseForceUpdateHandle,
    task: Task,
    value: RefCell<Option<Rc<dyn Any>>>,
    problem: RefCell<Option<Problem>>,
}

impl<T: 'static> Load<T> {
    /// Returns the loaded data, if there is any yet.
    pub(crate) fn value(&self) -> Option<Rc<T>> {
        self.0.value.borrow().clone()?.downcast().ok()
    }

    /// Returns the error with which loading the data has failed, if any.
    pub(crate) fn problem(&self) -> Option<Problem> {
        self.0.problem.borrow().clone()
    }

    /// Renders the loaded value with `view`. After a transient loading error, the last value stays
    /// visible below the error message.
    pub(crate) fn show(&self, view: impl FnOnce(&Rc<T>) -> Html) -> Html {
        self.0.framed(self.value().as_ref().map(view))
    }
}

impl<T> Clone for Load<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0), PhantomData)
    }
}

impl Loader {
    /// Creates a loader of a component's data, and runs `load` at once and then every `every_ms`
    /// unless that is 0. `redraw` re-renders the component.
    fn start(
        load: Box<dyn Fn() -> LocalBoxFuture<'static, Outcome<Rc<dyn Any>>>>,
        every_ms: u32,
        redraw: UseForceUpdateHandle,
    ) -> Rc<Self> {
        let value = RefCell::default();
        let problem = RefCell::default();
        let loader = Rc::new(Self {
            load,
            every_ms,
            redraw,
            task: Task::default(),
            value,
            problem,
        });
        LOADERS.with_borrow_mut(|loaders| {
            loaders.retain(|loader| loader.strong_count() > 0);
            loaders.push(Rc::downgrade(&loader));
        });
        loader.run();
        loader
    }

    /// Starts a background task that loads the data now, and then repeatedly if it is to be
    /// refreshed. Refreshes wait while the browser tab is hidden.
    fn run(self: &Rc<Self>) {
        // The future must not keep its own task alive.
        let this = Rc::downgrade(self);
        self.task.start(async move {
            while let Some(loading) = this.upgrade().map(|this| (this.load)()) {
                let outcome = loading.await;
                let Some(pause_ms) = this.upgrade().and_then(|this| this.take(outcome)) else {
                    return;
                };
                clock::sleep(pause_ms).await;
                while document().hidden() {
                    clock::sleep(pause_ms.min(1_000)).await;
                }
            }
        });
    }

    /// Stores the result of fetching a component's data, and redraws the component. Returns the
    /// delay in ms until the next refresh or retry, or `None` if neither is needed.
    fn take(&self, outcome: Outcome<Rc<dyn Any>>) -> Option<u32> {
        let is_passing = outcome.as_ref().is_err_and(Problem::is_transient);
        match &outcome {
            Ok(value) => {
                self.value.replace(Some(Rc::clone(value)));
            }
            Err(Problem::Denied(_) | Problem::PartOff(_) | Problem::Http(404, _)) => {
                _ = self.value.take();
            }
            Err(_) => {}
        }

        self.problem.replace(outcome.err());
        self.redraw.force_update();
        if self.every_ms > 0 {
            Some(self.every_ms)
        } else {
            is_passing.then_some(RETRY_MS)
        }
    }

    /// Renders the loaded content `view`, with any loading error above it. Shows a loading notice
    /// if there is neither content nor an error.
    fn framed(&self, view: Option<Html>) -> Html {
        let notice = match &*self.problem.borrow() {
            Some(failed) => problem(failed),
            None if view.is_none() => loading(),
            None => Html::default(),
        };
        fragment([notice, view.unwrap_or_default()])
    }
}

/// Renders the placeholder that is shown while data is loading.
pub(crate) fn loading() -> Html {
    html! { <p class="loading" role="status">{ t("불러오는 중…", "Loading…") }</p> }
}
