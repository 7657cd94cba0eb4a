//! One name for a field in all versions of a schema, by Avro's aliases and Protobuf's numbers.

use serde::{Deserialize, Serialize};

use crate::{Field, Schema};

/// The parameter of a field's schema that has its former names, with commas between.
pub(crate) const ALIASES: &str = "ottla.aliases";
const TAG: &str = "io.confluent.connect.protobuf.Tag";
/// The name of the struct that stands for a Protobuf oneof begins with this.
pub(crate) const UNION: &str = "io.confluent.connect.protobuf.Union.";
/// The most field names that are remembered. Further fields are matched by their own names.
const SPELLINGS_MAX: usize = 4_000;

/// The stable names of a struct's fields across all versions of its schema. A field is recognised
/// by its name, an Avro alias or its Protobuf number, and keeps its first name if it is renamed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names(Vec<Known>);

/// A schema field tracked across renames. It holds the stable name that readers see, and every name
/// and Protobuf field number that the field has had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    name: String,
    /// The names and numbers that the field has had, with the latest last.
    spellings: Vec<FieldIdentity>,
    inside: Names,
}

/// A name, and in Protobuf the message and the field's number.
type FieldIdentity = (String, Option<(String, u32)>);

/// Yields a field's Avro aliases, which its Connect schema keeps in a parameter.
pub fn aliases(field: &Field) -> impl Iterator<Item = &str> {
    field
        .schema()
        .parameter(ALIASES)
        .into_iter()
        .flat_map(|names| names.split(','))
}

impl Names {
    /// Returns `schema` with each renamed field under its earliest known name, so that names stay
    /// stable across schema versions. Renames are recognised by Avro alias or Protobuf field
    /// number. The fields are remembered for later calls.
    pub fn align(&mut self, schema: &Schema) -> Schema {
        self.restore_field_names(schema, &mut SPELLINGS_MAX.saturating_sub(self.size()))
    }

    /// Registers a top-level field in this tree of known field names, unless it is there already.
    /// Returns the subtree for the field's nested fields.
    pub fn add(&mut self, name: &str) -> &mut Names {
        let index = self
            .0
            .iter()
            .position(|known| known.name == name)
            .unwrap_or_else(|| {
                self.0.push(Known {
                    name: name.to_owned(),
                    spellings: vec![(name.to_owned(), None)],
                    ..Known::default()
                });
                self.0.len() - 1
            });
        &mut self.0[index].inside
    }

    /// Switches every field, including nested fields, to its latest name in the topic's schemas.
    /// Until then, a field that was renamed between schema versions goes by its first name. A name
    /// that would clash gets a numeric suffix.
    pub fn take_latest(&mut self) {
        for mut known in std::mem::take(&mut self.0).into_iter().rev() {
            known.name =
                self.unused_name(known.spellings.last().map_or(&known.name, |(name, _)| name));
            known.inside.take_latest();
            self.0.push(known);
        }
        self.0.reverse();
    }

    /// Tells whether `aligned` has every top-level field seen in any schema version so far. The
    /// schema must come from `align`, which gives renamed fields their earlier names.
    pub fn are_in(&self, aligned: &Schema) -> bool {
        self.0
            .iter()
            .all(|known| aligned.field(&known.name).is_some())
    }

    /// Counts the entries in this history of field names, which tracks renames across schema
    /// versions. Nested fields are included. A name that has had several Protobuf field numbers has
    /// an entry for each.
    fn size(&self) -> usize {
        self.0
            .iter()
            .map(|known| known.spellings.len() + known.inside.size())
            .sum()
    }

    /// Returns `name`, with a numeric suffix if a known field already has it.
    fn unused_name(&self, name: &str) -> String {
        let mut names = std::iter::once(name.to_owned())
            .chain((2..=u32::MAX).map(|number| format!("{name}_{number}")));
        names
            .find(|name| self.0.iter().all(|known| known.name != *name))
            .unwrap_or_default()
    }

    /// Returns `schema` with each renamed field under its earlier name, so that names stay stable
    /// across schema versions. Fields are recognised by Avro alias or Protobuf field number. New
    /// names are remembered, and each uses up one unit of the budget `room`.
    fn restore_field_names(&mut self, schema: &Schema, room: &mut usize) -> Schema {
        if schema.kind().is_primitive() || schema.fields().len() > SPELLINGS_MAX {
            return schema.clone();
        }

        let message = schema.name().unwrap_or_default();
        // Such messages are generated from a table's columns, and a new column reuses a dropped
        // one's number.
        let is_generated =
            ["Key", "Value"].contains(&message) || message.starts_with("ConnectDefault");
        let spelling = |field: &Field| {
            let number = field
                .schema()
                .parameter(TAG)
                .and_then(|tag| tag.parse().ok());
            let numbered = match number {
                Some(number) if !is_generated => Some((message.to_owned(), number)),
                _ => None,
            };
            (field.name().to_owned(), numbered)
        };
        let spellings: Vec<FieldIdentity> = schema.fields().iter().map(spelling).collect();
        let mut fields = self
            .match_fields(schema.fields(), &spellings)
            .into_iter()
            .zip(spellings)
            .zip(schema.fields());

        schema.clone().with_inner(|name, inner| {
            let Some(((place, spelling), field)) = fields.next() else {
                return (name.into(), self.restore_field_names(inner, room));
            };
            let index = place.unwrap_or(self.0.len());
            match place {
                None if *room == 0 => return (self.unused_name(name).into(), inner.clone()),
                None => self.0.push(Known {
                    name: self.unused_name(name),
                    ..Known::default()
                }),
                Some(_) => {}
            }

            let known = &mut self.0[index];
            if !known.spellings.contains(&spelling) {
                for spelling in aliases(field)
                    .map(|alias| (alias.to_owned(), None))
                    .chain([spelling])
                    .take(*room)
                {
                    known.spellings.push(spelling);
                    *room -= 1;
                }
            }

            (
                known.name.as_str().into(),
                known.inside.restore_field_names(inner, room),
            )
        })
    }

    /// Identifies the fields of a schema version among the fields known from earlier versions, even
    /// if renamed. Returns each field's index among the known fields, or `None` if it is new. It
    /// matches by name, Protobuf number or Avro alias. `spellings` holds each field's name and
    /// number.
    fn match_fields(&self, fields: &[Field], spellings: &[FieldIdentity]) -> Vec<Option<usize>> {
        // Connect and ksqlDB number fields by position, so the fields after a dropped one move up.
        let has_moved = |spelling: &FieldIdentity| {
            let holder = self
                .0
                .iter()
                .find(|known| known.has_same_field_number(spelling));
            holder.is_some_and(|holder| !fields.iter().any(|field| holder.has_name(field.name())))
                && self.0.iter().any(|known| known.has_name(&spelling.0))
        };
        let has_numbers = !spellings.iter().any(has_moved);
        let rules: [&dyn Fn(&Known, usize) -> bool; 5] = [
            &|known, at| known.spellings.last() == Some(&spellings[at]),
            &|known, at| known.spellings.contains(&spellings[at]),
            &|known, at| has_numbers && known.has_same_field_number(&spellings[at]),
            &|known, at| {
                aliases(&fields[at])
                    .chain([fields[at].name()])
                    .any(|name| known.has_name(name))
            },
            &|known, at| is_oneof(fields[at].schema()) && known.is_same_oneof(fields[at].name()),
        ];

        let mut places = vec![None; fields.len()];
        let mut is_taken = vec![false; self.0.len()];
        for rule in rules {
            for (at, place) in places
                .iter_mut()
                .enumerate()
                .filter(|(_, place)| place.is_none())
            {
                *place =
                    (0..self.0.len()).find(|index| !is_taken[*index] && rule(&self.0[*index], at));
                place.iter().for_each(|index| is_taken[*index] = true);
            }
        }
        places
    }
}

/// Tells whether a Connect schema represents a Protobuf `oneof`.
pub(crate) fn is_oneof(schema: &Schema) -> bool {
    schema.name().is_some_and(|name| name.starts_with(UNION))
}

impl Known {
    /// Tells whether the field has had this name in any version of its schema seen so far.
    fn has_name(&self, name: &str) -> bool {
        self.spellings.iter().any(|(own, _)| own == name)
    }

    /// Tells whether `name` refers to this Protobuf `oneof` in another schema version, as `kind_1`
    /// does to `kind_0`. The suffix is the `oneof`'s index, which may change between versions.
    /// Names are compared since a `oneof` has no field number.
    fn is_same_oneof<'a>(&'a self, name: &'a str) -> bool {
        let stem = |name: &'a str| {
            name.rsplit_once('_')
                .filter(|(_, place)| place.parse::<u32>().is_ok())
                .unzip()
                .0
        };
        self.spellings
            .iter()
            .any(|(own, number)| number.is_none() && stem(own).is_some() && stem(own) == stem(name))
    }

    /// Tells whether the given Protobuf field is this known field, possibly renamed. It is if its
    /// message name and field number match this field's latest version.
    fn has_same_field_number(&self, field: &FieldIdentity) -> bool {
        let (_, number) = field;
        number.is_some() && self.spellings.last().is_some_and(|(_, own)| own == number)
    }
}
