//! [`FilterIndex`]: finds the filters that match an ACL, without reading the others.

use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;

use crate::metadata::acls::{Acl, LITERAL, PREFIXED, WILDCARD};
use crate::request::repeats::MENTIONS_MAX;

const ANY: i8 = 1;
/// The pattern type of a filter that matches every ACL which applies to the named resource.
const MATCH: i8 = 2;

/// An index of one request's ACL filters, which finds those that match an ACL without a scan. A
/// filter is identified by its position in the request.
#[derive(Debug, Default)]
pub(super) struct FilterIndex<'a> {
    /// Each combination of fields that some filter gives. There are 32 at most.
    shapes: BTreeSet<[bool; 5]>,
    /// By fields, then by pattern type and name.
    places: BTreeMap<Fields<'a>, BTreeMap<(i8, Option<&'a str>), Vec<usize>>>,
}

/// Resource type, operation, permission type, principal and host; `None` stands for any.
type Fields<'a> = [Option<Field<'a>>; 5];

/// The value of one field of an ACL or a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Field<'a> {
    Code(i8),
    Text(&'a str),
}

impl<'a> FilterIndex<'a> {
    /// Indexes the filters of a DeleteAcls request by the fields that they match. Each filter comes
    /// with its position in the request.
    pub(crate) fn new(filters: impl Iterator<Item = (usize, &'a DeleteAclsFilter)>) -> Self {
        let mut index = Self::default();
        for (place, filter) in filters {
            let code = |code| (code != ANY).then_some(Field::Code(code));
            let fields = [
                code(filter.resource_type_filter),
                code(filter.operation),
                code(filter.permission_type),
                filter.principal_filter.as_deref().map(Field::Text),
                filter.host_filter.as_deref().map(Field::Text),
            ];
            index.shapes.insert(fields.map(|field| field.is_some()));

            let pattern = (
                filter.pattern_type_filter,
                filter.resource_name_filter.as_deref(),
            );
            index
                .places
                .entry(fields)
                .or_default()
                .entry(pattern)
                .or_default()
                .push(place);
        }
        index
    }

    /// Returns the indexes of the request's ACL filters that match `acl`. The list is cut off at
    /// [`MENTIONS_MAX`], which limits how often a response repeats one ACL.
    pub(crate) fn matching(&self, acl: &'a Acl) -> Vec<usize> {
        let own = [
            Field::Code(acl.resource_type),
            Field::Code(acl.operation),
            Field::Code(acl.permission_type),
            Field::Text(&acl.principal),
            Field::Text(&acl.host),
        ];
        let name = &*acl.resource_name;
        let mut found = BTreeSet::<usize>::new();

        for shape in &self.shapes {
            let fields: Fields<'a> = std::array::from_fn(|at| shape[at].then_some(own[at]));
            let Some(patterns) = self.places.get(&fields) else {
                continue;
            };
            let exact = [ANY, MATCH, acl.pattern_type]
                .into_iter()
                .flat_map(|kind| [(kind, None), (kind, Some(name))]);
            let prefix = match acl.pattern_type {
                LITERAL if name == WILDCARD => Some(""),
                PREFIXED => Some(name),
                _ => None,
            };
            let covered = prefix.into_iter().flat_map(|prefix| {
                let later = patterns.range((MATCH, Some(prefix))..);
                later.take_while(move |((kind, name), _)| {
                    *kind == MATCH && name.is_some_and(|name| name.starts_with(prefix))
                })
            });

            let covered = covered.map(|(_, places)| places).take(MENTIONS_MAX);
            for places in exact
                .filter_map(|pattern| patterns.get(&pattern))
                .chain(covered)
            {
                found.extend(places.iter().take(MENTIONS_MAX));
            }
        }
        found.into_iter().take(MENTIONS_MAX).collect()
    }
}
