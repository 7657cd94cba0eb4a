//! The names that every view uses.

pub(crate) use std::rc::Rc;

pub(crate) use futures_util::future::join_all;
pub(crate) use ottla_formats::json::Json;
pub(crate) use yew::prelude::*;

pub(crate) use crate::browser::kafka::Destination;
pub(crate) use crate::browser::{clock, files, http, kafka};
pub(crate) use crate::model::command::Command;
pub(crate) use crate::model::format::{self, pretty};
pub(crate) use crate::model::problem::{Acl, Outcome, Problem, check};
pub(crate) use crate::model::route::Route;
pub(crate) use crate::model::server::{Part, server};
pub(crate) use crate::model::words::{is_korean, t};
pub(crate) use crate::ui::change::{Change, Dialog, action};
pub(crate) use crate::ui::field::{Field, checkbox};
pub(crate) use crate::ui::hooks::{Load, use_language, use_load, use_route, use_task};
pub(crate) use crate::ui::layout::*;
pub(crate) use crate::ui::plot::{Series, plot};
pub(crate) use crate::ui::table::Table;
pub(crate) use crate::ui::text::{block, command, null, problem, text};
