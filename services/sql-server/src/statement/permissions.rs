//! The permissions that a change of the catalogue needs of a caller without Alter on the cluster.
//!
//! They follow from the difference between the two catalogues, so no kind of statement is left out.

use ottla_http::Operation::{self, Alter, Create, Delete, Describe, Read, Write};
use ottla_sql::catalog::Catalog;
use ottla_sql::command::Effect;

use crate::context::Context;
use crate::error::Result;

/// Checks that the caller is authorised to run a statement. `after` is the SQL catalogue that would
/// result, and `effects` are side effects such as deleting a topic. Topics are later created, and
/// subjects changed, under the caller's identity, so the brokers and the schema registry authorise
/// those steps.
pub(super) async fn check(context: &Context, after: &Catalog, effects: &[Effect]) -> Result {
    let before = &*context.catalog;
    if before.types() != after.types() {
        context.need_on_cluster(Alter).await?;
    }

    let topics = context
        .require_server()?
        .server
        .clients
        .admin()?
        .list_topics()
        .await?;
    let mut needs = required_permissions(before, after);

    for source in after
        .sources()
        .filter(|source| before.source(&source.name).is_none())
    {
        // Others' queries of a topic with this name would read the new source in its place.
        let shadowed = topics.iter().filter(|topic| {
            topic.name.eq_ignore_ascii_case(&source.name) && topic.name != source.topic
        });
        needs.extend(shadowed.map(|topic| (Write, topic.name.as_str())));
    }

    for effect in effects {
        match effect {
            Effect::DeleteTopic(topic) => needs.push((Delete, topic)),
            Effect::CreateTopic { name, .. } if context.need_on_cluster(Create).await.is_err() => {
                needs.push((Create, name));
            }
            _ => {}
        }
    }

    for (operation, topic) in needs {
        // A refusal names no topic that the caller may not see.
        if context.need_on_topic(Describe, topic).await.is_err() {
            context.need_on_cluster(Alter).await?;
        }
        context.need_on_topic(operation, topic).await?;
    }
    Ok(())
}

/// Returns the topic permissions needed to change the catalogue from `before` to `after`. Changing
/// or removing an entry needs Write as well as Read. Otherwise any reader of a topic could
/// terminate its owners' queries.
fn required_permissions<'a>(before: &'a Catalog, after: &'a Catalog) -> Vec<(Operation, &'a str)> {
    let mut needs = Vec::new();
    for (own, other, is_removal) in [(before, after, true), (after, before, false)] {
        for source in own
            .sources()
            .filter(|source| other.source(&source.name) != Some(source))
        {
            needs.push((Read, source.topic.as_str()));
            if is_removal {
                needs.push((Write, source.topic.as_str()));
            }
        }

        for query in own
            .queries()
            .filter(|query| other.query(&query.id) != Some(query))
        {
            needs.extend(
                query
                    .sources
                    .iter()
                    .map(|source| (Read, source.topic.as_str())),
            );
            if is_removal || query.writes_sink() {
                needs.push((Write, query.sink.topic.as_str()));
            }
        }
    }
    needs
}
