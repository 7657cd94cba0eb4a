//! The work on each lesson and scenario, which `www/work.js` keeps in IndexedDB.
//!
//! Each world that a tab opens is saved as an entry of its own, so two tabs never overwrite each
//! other. Opening a lesson merges its entries into the branches of one, which then replaces them.

use js_sys::{Array, Math};
use wasm_bindgen::{JsCast as _, JsValue};

use super::files::call_script;
use crate::playground::Branches;

/// A saved world ends so long after its last input at most, so that it opens quickly.
const AFTER_LAST_INPUT_US: u64 = 600_000_000;

/// The inputs of the open world, and the entry in which they are saved.
#[derive(Clone, Debug)]
pub struct Work {
    /// `None` until a world has begun.
    pub(crate) branches: Option<Branches>,
    /// The lesson or scenario. `None` while the visitor has done nothing that is worth saving.
    pub(crate) subject: Option<String>,
    /// No input came from a link, or from a lesson's file that the visitor opened.
    pub(crate) is_trusted: bool,
    /// The instant in the past at which the clock stands.
    pub(crate) rewound_us: Option<u64>,
    id: f64,
    /// The entries that it holds too.
    merged: Vec<f64>,
}

/// The browser has not read its database in time. What that holds stays for the next opening.
#[derive(Clone, Copy, Debug)]
pub struct NoAnswer;

impl Work {
    pub(crate) fn new(is_trusted: bool) -> Self {
        Self {
            branches: None,
            subject: None,
            is_trusted,
            rewound_us: None,
            id: Math::random(),
            merged: Vec::new(),
        }
    }

    /// Reads the saved work on `subject`. Its current branch is that of this tab, or else the
    /// newest.
    pub(crate) async fn read(subject: String) -> Result<Option<Self>, NoAnswer> {
        // A browser that refuses the database has saved nothing, and the first save says so.
        let Ok(entries) = call_script("readWork", &subject.as_str().into()).await else {
            return Ok(None);
        };
        let entries = entries.dyn_into().map_err(|_| NoAnswer)?;
        Ok(Self::merge(subject, entries))
    }

    fn merge(subject: String, entries: Array) -> Option<Self> {
        let mut entries = entries.into_iter().filter_map(|entry| {
            let entry = entry.unchecked_into::<Array>();
            let branches = Branches::from_text(&entry.get(1).as_string()?)?;
            let rewound_us = entry.get(3).as_f64().map(|us| us as u64);
            Some((
                entry.get(0).as_f64()?,
                branches,
                entry.get(2).is_truthy(),
                rewound_us,
            ))
        });

        let (id, mut branches, is_trusted, rewound_us) = entries.next()?;
        let mut work = Self {
            subject: Some(subject),
            rewound_us,
            merged: vec![id],
            ..Self::new(is_trusted)
        };
        for (id, more, is_trusted, _) in entries {
            let before = branches.others.len();
            if branches.merge(more) {
                work.merged.push(id);
                work.is_trusted &= is_trusted || branches.others.len() == before;
            }
        }
        work.branches = Some(branches);
        Some(work)
    }

    /// Begins to save it at once, as a page that is closing must. The future tells whether that
    /// has succeeded. Returns `None` if there is nothing to save.
    pub(crate) fn write(&mut self) -> Option<impl Future<Output = bool> + use<>> {
        let subject = self.subject.as_deref()?;
        let branches = self.branches.as_mut()?;
        let ends_us = branches.current.at_us;
        let last_us = branches.current.inputs.last().map_or(0, |last| last.at_us);
        let saved_us = ends_us.min(last_us.saturating_add(AFTER_LAST_INPUT_US));
        branches.current.at_us = saved_us;
        let text = branches.to_text();
        branches.current.at_us = ends_us;

        let rewound_us = self.rewound_us.filter(|us| *us < saved_us);
        let entry = Array::from_iter([
            JsValue::from(subject),
            Array::from_iter(self.merged.drain(..).map(JsValue::from)).into(),
            self.id.into(),
            text.into(),
            self.is_trusted.into(),
            rewound_us.map(|us| us as f64).into(),
        ]);
        let written = call_script("writeWork", &entry);
        Some(async { written.await.is_ok() })
    }
}

/// Deletes the saved work on `subject`.
pub(crate) fn forget(subject: &str) {
    drop(call_script("forgetWork", &subject.into()));
}
