//! The cluster's problems, the worst first, each with a link to its cause.

use ottla_lag::{Overview, Status};

use crate::model::cluster::{Cluster, Partition};
use crate::model::format::count_with_noun;
use crate::model::health::Storage;
use crate::model::member::{display_text, items};
use crate::prelude::*;
use crate::views::lag::{group_route, reason, tone};
use crate::views::tables;

const TRACE_CHARS_MAX: usize = 200;

/// The most groups or connectors that are named. Their own pages list the rest.
const NAMED_MAX: usize = 5;

/// A problem of the cluster, with its severity and the page that shows more.
#[derive(Clone)]
pub(super) struct Finding {
    pub tone: Tone,
    pub sentence: String,
    pub detail: String,
    pub route: Option<Route>,
}

/// Renders the cluster's problems, the worst first, or else an all-clear headline. Unless the page
/// `knows_all` about groups and services, the all-clear covers only brokers and partitions.
pub(super) fn view(mut findings: Vec<Finding>, knows_all: bool) -> Html {
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.tone));
    let Some(worst) = findings.first() else {
        let sentence = if knows_all {
            t("이상이 없습니다", "Nothing is wrong")
        } else {
            t(
                "브로커와 파티션에 이상이 없습니다",
                "Brokers and partitions are healthy",
            )
        };
        return headline(Tone::Good, sentence, "");
    };

    let problems = count_with_noun(findings.len(), "문제", "problem");
    let head = headline(
        worst.tone,
        t!("{problems}가 있습니다", "This cluster has {problems}"),
        "",
    );
    let item = |Finding {
                    tone,
                    sentence,
                    detail,
                    route,
                }: Finding| {
        let sentence = el("b", "", [text(sentence)]);
        let sentence =
            route.map_or_else(|| sentence.clone(), |route| link(&route, sentence.clone()));
        el(
            "li",
            "",
            [
                badge(tone, ""),
                el(
                    "p",
                    "",
                    [sentence, trusted_text(" "), el("span", "", [text(detail)])],
                ),
            ],
        )
    };

    fragment([
        head,
        el(
            "ul",
            "findings",
            findings.into_iter().map(item).collect::<Vec<_>>(),
        ),
    ])
}

/// Lists the cluster's health problems: brokers that are down, offline partitions and
/// under-replicated partitions. Under-replication is not listed if `is_only_moving`, which means
/// that it is due only to reassignments.
pub(super) fn partition_findings(cluster: &Cluster, is_only_moving: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for id in cluster.missing_brokers() {
        let replicas = cluster
            .partitions()
            .filter(|partition| partition.replicas.contains(&id))
            .count();
        let replicas = count_with_noun(replicas, "복제본", "replica");
        let sentence = t!(
            "브로커 {id}{} 중단되었습니다",
            "Broker {id}{} is down",
            subject_particle(id)
        );
        let detail = t!("{replicas}가 이 브로커에 있습니다.", "It holds {replicas}.");
        findings.push(Finding {
            tone: Tone::Bad,
            sentence,
            detail,
            route: None,
        });
    }

    let count = |is_it: fn(&Partition) -> bool| {
        let count = cluster
            .partitions()
            .filter(|partition| is_it(partition))
            .count();
        (count > 0).then(|| count_with_noun(count, "파티션", "partition"))
    };
    let route = || Some(Route::to("topics").with("internal", "1"));
    findings.extend(count(Partition::is_offline).map(|partitions| Finding {
        tone: Tone::Bad,
        sentence: t!(
            "{partitions}에 리더가 없습니다",
            "No leader for {partitions}"
        ),
        detail: t!(
            "쓰기와 읽기가 멈췄습니다.",
            "Writes and reads have stopped there."
        ),
        route: route(),
    }));

    if !is_only_moving && let Some(partitions) = count(Partition::is_under_replicated) {
        findings.push(Finding {
            tone: Tone::Warn,
            sentence: t!(
                "{partitions}의 복제가 부족합니다",
                "Under-replicated: {partitions}"
            ),
            detail: t!(
                "ISR에서 빠진 복제본이 있습니다.",
                "Some replicas are not in the ISR."
            ),
            route: route(),
        });
    }
    findings
}

/// Reports disks that are offline or nearly full.
pub(super) fn disk_findings(storage: &Storage) -> Vec<Finding> {
    let troubled = storage
        .disks
        .iter()
        .filter(|disk| disk.is_offline || disk.is_nearly_full());
    let findings = troubled.map(|disk| {
        let id = disk.broker;
        let (tone, sentence) = if disk.is_offline {
            (
                Tone::Bad,
                t!(
                    "브로커 {id}의 디스크가 오프라인입니다",
                    "A disk of broker {id} is offline"
                ),
            )
        } else {
            (
                Tone::Warn,
                t!(
                    "브로커 {id}의 디스크가 거의 찼습니다",
                    "A disk of broker {id} is nearly full"
                ),
            )
        };

        Finding {
            tone,
            sentence,
            detail: disk.path.clone(),
            route: None,
        }
    });
    findings.collect()
}

/// Reports lake tables that have a problem.
pub(super) fn table_findings(lake: &Json) -> Vec<Finding> {
    let troubled = items(&lake["tables"])
        .iter()
        .filter(|table| tables::is_waiting_or_stopped(table))
        .map(|table| {
            let (tone, sentence) = tables::problem_summary(table);
            Finding {
                tone,
                sentence,
                detail: tables::last_error(table),
                route: Some(Route::to("table").with("name", display_text(&table["topic"]))),
            }
        });
    collapse_excess(troubled.collect(), "tables")
}

/// Reports the persistent queries that have failed, from the response to `SHOW QUERIES`.
pub(super) fn query_findings(entities: &Json) -> Vec<Finding> {
    let queries = items(entities)
        .iter()
        .flat_map(|entity| items(&entity["queries"]));
    let failed = queries
        .filter(|query| query["state"].as_str() == Some("ERROR"))
        .map(|query| {
            let id = display_text(&query["id"]);
            Finding {
                tone: Tone::Bad,
                sentence: t!("실패한 쿼리: {id}", "The query {id} has failed"),
                detail: String::new(),
                route: Some(Route::to("sql").with("tab", "queries")),
            }
        });
    collapse_excess(failed.collect(), "sql")
}

/// Lists a problem for each consumer group whose lag status is worse than OK. Skips the groups that
/// write lake tables, since the lake service reports on those.
pub(super) fn group_findings(overview: &Overview, lake: &Json) -> Vec<Finding> {
    let is_of_table = |id| {
        items(&lake["tables"])
            .iter()
            .any(|table| table["group"].as_str() == Some(id))
    };
    let troubled = overview
        .groups
        .iter()
        .filter(|group| group.status > Status::Ok && !is_of_table(&group.group))
        .map(|group| {
            let id = &group.group;
            let lag = group.totallag.map_or_else(|| "?".to_owned(), format::count);
            let sentence = t!("그룹 {id} · 랙 {lag}", "Group {id} · lag {lag}");
            Finding {
                tone: tone(group.status),
                sentence,
                detail: reason(group),
                route: Some(group_route(id)),
            }
        });
    collapse_excess(troubled.collect(), "groups")
}

/// Reports the connectors that have failed or have a failed task, from Connect's response to
/// `connectors?expand=status`.
pub(super) fn connector_findings(connectors: &Json) -> Vec<Finding> {
    let failed = connectors
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(name, connector)| {
            let status = &connector["status"];
            let mut states = status["tasks"]
                .as_array()
                .unwrap_or_default()
                .iter()
                .chain([&status["connector"]]);
            let trace =
                states.find(|status| status["state"].as_str() == Some("FAILED"))?["trace"].as_str();
            let line = trace.unwrap_or_default().lines().next().unwrap_or_default();
            let cut = line
                .char_indices()
                .nth(TRACE_CHARS_MAX)
                .and_then(|(at, _)| line.get(..at));
            Some(Finding {
                tone: Tone::Bad,
                sentence: t!("실패한 커넥터: {name}", "The connector {name} has failed"),
                detail: cut.map_or_else(|| line.to_owned(), |cut| format!("{cut}…")),
                route: Some(Route::to("connector").with("name", name)),
            })
        });
    collapse_excess(failed.collect(), "connect")
}

/// Returns the Korean subject particle to write after this number. Its form depends on how the last
/// digit is pronounced.
fn subject_particle(number: i32) -> &'static str {
    t(
        if [2, 4, 5, 9].contains(&(number % 10)) {
            "가"
        } else {
            "이"
        },
        "",
    )
}

/// Shortens a list of health findings to the first `NAMED_MAX`, plus one entry such as "3 more
/// groups" that links to `path`. A list with only one finding too many is left whole.
fn collapse_excess(mut findings: Vec<Finding>, path: &str) -> Vec<Finding> {
    if findings.len() > NAMED_MAX + 1 {
        let tone = findings[NAMED_MAX].tone;
        let more = format::count((findings.len() - NAMED_MAX) as i64);
        findings.truncate(NAMED_MAX);
        let sentence = match path {
            "tables" => t!("그 밖의 테이블 {more}개", "{more} more tables"),
            "sql" => t!("그 밖의 쿼리 {more}개", "{more} more queries"),
            "groups" => t!("그 밖의 그룹 {more}개", "{more} more groups"),
            _ => t!("그 밖의 커넥터 {more}개", "{more} more connectors"),
        };
        findings.push(Finding {
            tone,
            sentence,
            detail: String::new(),
            route: Some(Route::to(path)),
        });
    }
    findings
}
