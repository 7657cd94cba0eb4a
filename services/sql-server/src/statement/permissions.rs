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

    // A refusal names no topic that the caller may not see, unless the statement has named it.
    let new = after.sources();
    let new = new.filter(|source| before.source(&source.name).is_none());
    let named = Vec::from_iter(new.map(|source| source.topic.as_str()));
    for (_, topic) in needs.iter().filter(|(_, topic)| !named.contains(topic)) {
        if context.need_on_topic(Describe, topic).await.is_err() {
            context.need_on_cluster(Alter).await?;
        }
    }
    let caller = &context.require_server()?.caller;
    Ok(caller.need_on_topics(&needs).await?)
}

/// Returns the topic permissions needed to change the catalogue from `before` to `after`. All users
/// share the catalogue, so adding, changing or removing an entry needs Write as well as Read.
fn required_permissions<'a>(before: &'a Catalog, after: &'a Catalog) -> Vec<(Operation, &'a str)> {
    let mut needs = Vec::new();
    for (own, other) in [(before, after), (after, before)] {
        for source in own
            .sources()
            .filter(|source| other.source(&source.name) != Some(source))
        {
            needs.extend([Read, Write].map(|operation| (operation, source.topic.as_str())));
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
            needs.push((Write, query.sink.topic.as_str()));
        }
    }
    needs
}
