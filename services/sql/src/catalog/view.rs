//! [`View`]: what a persistent query of the bounded language stores beside its text.

use serde::{Deserialize, Serialize};

use super::{PersistentQuery, Source};
use crate::format::Format;
use crate::syntax::{CustomTypes, Dialect, ViewQuery, parse_view};
use crate::values::SessionZone;
use crate::view::ViewPlan;
use crate::{Error, Result};

/// The session in which a view was made, and the meaning of its stores.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct View {
    pub dialect: Dialect,
    zone: Option<String>,
    /// The custom types that its text may name.
    types: CustomTypes,
    /// The number of tasks among which its state is shared out.
    pub workers: u32,
    /// See [`ViewPlan::layout`].
    layout: String,
}

impl View {
    /// Describes the view of `query`, which `plan` was made from. `types` has all custom types.
    pub(crate) fn new(
        query: &ViewQuery,
        types: &CustomTypes,
        plan: &ViewPlan,
        workers: u32,
    ) -> Self {
        let text = query.text.to_uppercase();
        let mut types = types.clone();
        types.retain(|name, _| text.contains(&name.to_uppercase()));
        Self {
            dialect: query.select.dialect(),
            zone: query.zone.clone(),
            types,
            workers,
            layout: plan.layout(),
        }
    }

    /// Returns all of its session that the view's text depends on.
    pub(crate) fn session(&self) -> (Dialect, &Option<String>, &CustomTypes) {
        (self.dialect, &self.zone, &self.types)
    }

    /// Notes that the view's stores now have the meaning that `plan` gives them.
    pub(super) fn follow(&mut self, plan: &ViewPlan) {
        self.layout = plan.layout();
    }

    /// Plans the view's `text` over `sources`, for a result whose values have `format`.
    pub(super) fn plan(&self, text: &str, sources: &[Source], format: Format) -> Result<ViewPlan> {
        let query = ViewQuery {
            text: String::new(),
            select: parse_view(text, &self.types, self.dialect)?,
            zone: self.zone.clone(),
        };
        plan_query(query, sources, format)
    }
}

/// Plans a view over `sources`, for a result whose values have `format`.
pub(crate) fn plan_query(query: ViewQuery, sources: &[Source], format: Format) -> Result<ViewPlan> {
    let mut select = query.select;
    select.zone = query
        .zone
        .as_deref()
        .and_then(SessionZone::named)
        .unwrap_or_default();
    // Only a number in JSON has a scale of its own.
    ViewPlan::new(&select, sources, format == Format::Json)
}

impl PersistentQuery {
    /// Rebuilds the plan of a view from its text. Returns `None` for a query of ksqlDB's planner.
    pub(crate) fn view_plan(&self) -> Option<Result<ViewPlan>> {
        let view = self.view.as_ref()?;
        let planned = self
            .check_version()
            .and_then(|()| view.plan(&self.select, &self.sources, self.sink.value_format.format));
        Some(planned.and_then(|plan| {
            if plan.layout() == view.layout {
                return Ok(plan);
            }
            Err(Error::invalid(format!(
                "This version of Ottla cannot go on from the state of {}. Run the version that \
                 made it, or DROP the view and create it again.",
                self.id
            )))
        }))
    }
}
