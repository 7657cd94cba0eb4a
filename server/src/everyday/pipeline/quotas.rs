//! `quotas.csv`

use std::collections::BTreeMap;

use ottla_kafka::Str;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::Step;
use super::folder::{Folder, Settings, Texts, table};
use super::services::{Connection, Progress, START_MAX, check, until};
use crate::everyday::Result;

const FILE: &str = "quotas.csv";
const COLUMNS: [&str; 5] = ["user", "client-id", "ip", "key", "value"];
/// The name of the entity that stands for all others of its type.
const DEFAULT: &str = "<default>";

/// The first four cells of a row, which say whose quota it is, and which.
type Subject = [String; 4];

pub(super) struct Quota {
    subject: Subject,
    value: f64,
    row: Settings,
}

pub(super) fn read(folder: &Folder) -> Result<Vec<Quota>> {
    let mut quotas = Vec::<Quota>::new();
    for file in folder.files(FILE) {
        for row in file.rows(&COLUMNS)? {
            row.require("key")?;
            let value = row
                .require("value")?
                .parse()
                .ok()
                .filter(|value: &f64| value.is_finite());
            let value = value.ok_or_else(|| row.blame("value", "it is no number"))?;
            let subject: Subject =
                std::array::from_fn(|index| row.get(COLUMNS[index]).unwrap_or_default().to_owned());
            if quotas.iter().any(|earlier| earlier.subject == subject) {
                return Err(row.blame("key", "an earlier line has this quota too"));
            }
            quotas.push(Quota {
                subject,
                value,
                row,
            });
        }
    }
    Ok(quotas)
}

pub(super) fn plan<'a>(wanted: &'a [Quota], connection: &'a Connection) -> Result<Vec<Step<'a>>> {
    let mut steps = Vec::new();
    if wanted.is_empty() {
        return Ok(steps);
    }

    let existing = fetch(connection)?;
    for quota in wanted
        .iter()
        .filter(|quota| existing.get(&quota.subject) != Some(&quota.value))
    {
        quota.alter(true, connection)?;
        let owner = Vec::from_iter(quota.entity().map(|(kind, name)| format!("{kind} {name}")))
            .join(" and ");
        let summary = format!("Set {}={} for the {owner}", quota.subject[3], quota.value);
        steps.push(Step::new(summary, move || {
            quota.alter(false, connection)?;
            until(START_MAX, || {
                Ok(
                    if fetch(connection)?.get(&quota.subject) == Some(&quota.value) {
                        Progress::Done(())
                    } else {
                        Progress::Waiting("the brokers do not know the quota yet".to_owned())
                    },
                )
            })
        }));
    }
    Ok(steps)
}

pub(super) fn export(connection: &Connection, texts: &mut Texts) -> Result<()> {
    let row = |([user, client, ip, key], value): (Subject, f64)| {
        [user, client, ip, key, value.to_string()]
    };
    let rows = Vec::from_iter(fetch(connection)?.into_iter().map(row));
    if !rows.is_empty() {
        texts.insert(FILE.to_owned(), table(COLUMNS, rows));
    }
    Ok(())
}

fn fetch(connection: &Connection) -> Result<BTreeMap<Subject, f64>> {
    let response = connection.send((0, 1), DescribeClientQuotasRequest::default())?;
    check(response.error_code, response.error_message.as_ref())
        .map_err(|why| format!("the quotas cannot be listed: {why}"))?;

    let mut quotas = BTreeMap::new();
    for entry in response.entries.into_iter().flatten() {
        let name = |kind: &str| {
            let entity = entry
                .entity
                .iter()
                .find(|entity| entity.entity_type == *kind);
            entity
                .map_or("", |entity| {
                    entity.entity_name.as_deref().unwrap_or(DEFAULT)
                })
                .to_owned()
        };
        for quota in &entry.values {
            let subject = [
                name(COLUMNS[0]),
                name(COLUMNS[1]),
                name(COLUMNS[2]),
                quota.key.to_string(),
            ];
            quotas.insert(subject, quota.value);
        }
    }
    Ok(quotas)
}

impl Quota {
    /// Returns the types and names of the entity's parts.
    fn entity(&self) -> impl Iterator<Item = (&str, &str)> {
        let cells = COLUMNS.into_iter().zip(&self.subject).take(3);
        cells
            .map(|(kind, name)| (kind, &**name))
            .filter(|(_, name)| !name.is_empty())
    }

    fn alter(&self, validate_only: bool, connection: &Connection) -> Result<()> {
        let entity = self.entity().map(|(kind, name)| EntityData {
            entity_type: kind.into(),
            entity_name: (name != DEFAULT).then(|| Str::from(name)),
        });
        let change = OpData {
            key: (&self.subject[3]).into(),
            value: self.value,
            remove: false,
        };
        let entries = vec![EntryData {
            entity: entity.collect(),
            ops: vec![change],
        }];

        let response = connection.send(
            (0, 1),
            AlterClientQuotasRequest {
                entries,
                validate_only,
            },
        )?;
        let checked = response
            .entries
            .iter()
            .try_for_each(|it| check(it.error_code, it.error_message.as_ref()));
        checked.map_err(|why| self.row.blame("key", why))
    }
}
