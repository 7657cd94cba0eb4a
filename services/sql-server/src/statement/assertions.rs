//! `ASSERT TOPIC` and `ASSERT SCHEMA`, by which a script waits for a connector or a producer.

use std::time::{Duration, Instant};

use ottla_sql::syntax::{Literal, Property};
use serde_json::{Value as Json, json};

use crate::context::Context;
use crate::error::{Code, Result};
use crate::registry;

const TIMEOUT_MS_DEFAULT: i64 = 1_000;
const TIMEOUT_MS_MAX: i64 = 600_000;
const INTERVAL: Duration = Duration::from_millis(100);

/// Executes `ASSERT TOPIC`, waiting until the topic exists with the given properties or, if not
/// `exists`, is absent.
pub(super) async fn assert_topic(
    context: &Context,
    name: &str,
    exists: bool,
    properties: &[Property],
    timeout_ms: Option<i64>,
) -> Result<Json> {
    let complaint = || async {
        context
            .need_on_topic(ottla_http::Operation::Describe, name)
            .await?;
        let Some(topic) = context.clients.topic(name).await? else {
            return Ok(exists.then(|| format!("Topic {name} does not exist.")));
        };
        if !exists {
            return Ok(Some(format!("Topic {name} exists.")));
        }

        for Property { key, value, .. } in properties {
            let actual = match key.text.to_uppercase().as_str() {
                "PARTITIONS" => topic.partitions.len(),
                "REPLICAS" => topic
                    .partitions
                    .first()
                    .map_or(0, |first| first.replicas.len()),
                _ => Err(ottla_sql::Error::unknown(
                    "property",
                    &key.text,
                    ["PARTITIONS", "REPLICAS"],
                )
                .at(key.span))?,
            };
            if *value != Literal::Integer(actual as i64) {
                return Ok(Some(format!("Topic {name} has {}={actual}.", key.text)));
            }
        }
        Ok(None)
    };
    poll_assertion(timeout_ms, complaint).await?;
    Ok(json!({"@type": "assert_topic", "topicName": name, "exists": exists}))
}

/// Executes `ASSERT SCHEMA`, waiting until the schema exists or, if not `exists`, is absent.
pub(super) async fn assert_schema(
    context: &Context,
    subject: Option<&str>,
    id: Option<i32>,
    exists: bool,
    timeout_ms: Option<i64>,
) -> Result<Json> {
    let complaint = || async {
        let is_there = registry::has_schema(context.registry.as_deref(), subject, id)?;
        Ok((is_there != exists).then(|| {
            format!(
                "The schema {}.",
                if exists { "does not exist" } else { "exists" }
            )
        }))
    };
    poll_assertion(timeout_ms, complaint).await?;
    Ok(json!({"@type": "assert_schema", "subject": subject, "id": id, "exists": exists}))
}

/// Retries the check of an `ASSERT` statement until it passes. `complaint` runs the check, and
/// returns a failure message or `None` for success. At the timeout, fails with the last message.
async fn poll_assertion<Check: Future<Output = Result<Option<String>>>>(
    timeout_ms: Option<i64>,
    complaint: impl Fn() -> Check,
) -> Result {
    let timeout_ms = timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT);
    if timeout_ms > TIMEOUT_MS_MAX {
        return Err(
            Code::BadStatement.because(format!("An assertion waits at most {TIMEOUT_MS_MAX} ms."))
        );
    }

    let started = Instant::now();
    while let Some(complaint) = complaint().await? {
        if started.elapsed().as_millis() as i64 >= timeout_ms {
            return Err(Code::AssertionFailed.because(complaint));
        }
        tokio::time::sleep(INTERVAL).await;
    }
    Ok(())
}
