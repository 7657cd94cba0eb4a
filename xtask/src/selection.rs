//! Chooses the phases of a run by their names, and for each its short or its deep form.

use crate::phase::Phase;
use crate::shell::{Failure, Outcome};
use crate::{parts, phases};

/// A phase in one of its two forms.
#[derive(Clone, Copy)]
pub struct Form {
    pub phase: &'static Phase,
    pub is_deep: bool,
}

impl PartialEq for Form {
    fn eq(&self, other: &Self) -> bool {
        self.phase.name == other.phase.name && self.is_deep == other.is_deep
    }
}

/// The options `--only`, `--from` and `--full`.
#[derive(Default)]
pub struct Selection<'a> {
    pub only: Vec<&'a str>,
    pub from: Option<&'a str>,
    pub is_full: bool,
}

impl Selection<'_> {
    pub fn forms(&self) -> Outcome<Vec<Form>> {
        if !self.only.is_empty() {
            return self.only.iter().map(|name| self.form_of(name)).collect();
        }
        let first = self.from.map(|name| self.form_of(name)).transpose()?;
        let reaches_deep = self.is_full || first.is_some_and(|first| first.is_deep);
        let following = all().skip_while(|form| first.is_some_and(|first| first != *form));
        Ok(following
            .filter(|form| reaches_deep || !form.is_deep)
            .collect())
    }

    /// Returns the form that `--full` asks for, or else the only one.
    fn form_of(&self, name: &str) -> Outcome<Form> {
        let forms = named(name)?;
        Ok(*forms
            .iter()
            .find(|form| form.is_deep == self.is_full)
            .unwrap_or(&forms[0]))
    }
}

/// Returns the short forms, which every change has to pass.
pub fn gate() -> impl Iterator<Item = Form> {
    phases::GATE.iter().chain(parts::GATE).map(|phase| Form {
        phase,
        is_deep: false,
    })
}

pub fn deep() -> impl Iterator<Item = Form> {
    phases::DEEP.iter().chain(parts::DEEP).map(|phase| Form {
        phase,
        is_deep: true,
    })
}

fn all() -> impl Iterator<Item = Form> {
    gate().chain(deep())
}

/// Returns the one or two forms that a name stands for.
pub fn named(name: &str) -> Outcome<Vec<Form>> {
    let forms = Vec::from_iter(all().filter(|form| form.phase.name == name));
    if forms.is_empty() {
        return Err(Failure::usage(format!(
            "no phase `{name}`; `cargo xtask test --list` names them"
        )));
    }
    Ok(forms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only(name: &str, is_full: bool) -> (&'static str, bool) {
        let forms = Selection {
            only: vec![name],
            from: None,
            is_full,
        }
        .forms()
        .unwrap();
        assert_eq!(forms.len(), 1);
        (forms[0].phase.name, forms[0].is_deep)
    }

    #[test]
    fn full_makes_a_phase_deep_if_it_has_both_forms() {
        assert_eq!(only("sql", false), ("sql", false));
        assert_eq!(only("sql", true), ("sql", true));
        assert_eq!(only("jepsen", false), ("jepsen", true));
        assert_eq!(only("fmt", true), ("fmt", false));
    }

    #[test]
    fn a_run_from_a_short_phase_ends_with_the_gate() {
        let forms = Selection {
            from: Some("sql"),
            ..Selection::default()
        }
        .forms()
        .unwrap();
        assert_eq!(forms[0].phase.name, "sql");
        assert!(forms.last().copied() == gate().last());
    }
}
