//! The first page: problems, then throughput and lag, brokers, the quorum and disks.

mod balance;
mod findings;
mod quorum;
mod services;

use std::cell::RefCell;

use ottla_client::balancer::NodeVersions;
use ottla_lag::Overview;

use super::lag::{group_route, use_groups};
use super::measures::{EVERY_MS, use_storage, use_throughput};
use super::sql;
use super::welcome::Welcome;
use crate::model::cluster::{Broker, Cluster, Topic};
use crate::model::health::{Samples, Storage};
use crate::prelude::*;

thread_local! {
    /// The lag of all groups together.
    static LAG: RefCell<Samples> = RefCell::default();
}

/// Renders the console's overview of the cluster, with any problems of its partitions, quorum,
/// disks, groups and connectors.
#[component]
pub(super) fn ClusterPage() -> Html {
    let cluster = use_load((), EVERY_MS, |()| kafka::metadata(None));
    let groups = use_groups();
    let storage = use_storage();
    let quorum = use_load((), EVERY_MS, |()| quorum::describe());
    let balance = use_load((), EVERY_MS, |()| balance::describe())
        .value()
        .unwrap_or_default();
    let (report, versions) = &*balance;
    let balance = report.as_ref().filter(|report| report.nodes.len() > 1);
    let connectors = use_load((), EVERY_MS, |()| {
        http::get(Part::Connect, "connectors?expand=status")
    });
    let lake = use_load((), EVERY_MS, |()| http::get(Part::Lake, "tables"))
        .value()
        .unwrap_or_default();
    let services = use_load((), EVERY_MS, |()| services::findings()).value();
    let queries = use_load((), EVERY_MS, |()| sql::execute("SHOW QUERIES;"))
        .value()
        .unwrap_or_default();
    let throughput = use_throughput("");

    // The welcome stays until the page is left, since a demo that fails has made topics already.
    let was_empty = use_mut_ref(|| false);
    let body = cluster.show(|cluster| {
        let overview = groups.value();
        let is_empty = cluster.topics.iter().all(|topic| topic.is_system_topic());
        *was_empty.borrow_mut() |= is_empty;
        let found = [
            findings::partition_findings(cluster, balance.is_some_and(balance::is_only_moving)),
            quorum::findings(&quorum),
            report.as_ref().map(balance::findings).unwrap_or_default(),
            storage
                .value()
                .map(|storage| findings::disk_findings(&storage))
                .unwrap_or_default(),
            overview
                .as_deref()
                .map(|overview| findings::group_findings(overview, &lake))
                .unwrap_or_default(),
            services.as_deref().cloned().unwrap_or_default(),
            findings::table_findings(&lake),
            findings::query_findings(&queries),
            connectors
                .value()
                .map(|connectors| findings::connector_findings(&connectors))
                .unwrap_or_default(),
        ];

        let knows_all = overview.is_some() && services.is_some();
        fragment([
            findings::view(found.into_iter().flatten().collect(), knows_all),
            balance
                .filter(|report| report.moves > 0)
                .map(balance::view)
                .unwrap_or_default(),
            when(*was_empty.borrow(), || html! { <Welcome/> }),
            cluster_summary(cluster, overview.as_deref()),
            when(!is_empty, || {
                el("div", "grid-2", [throughput, lag_plot(overview.as_deref())])
            }),
            groups.problem().as_ref().map(problem).unwrap_or_default(),
            section(t("브로커", "Brokers"), brokers(cluster, versions)),
            balance
                .filter(|report| report.moves == 0)
                .map(balance::view)
                .unwrap_or_default(),
            el(
                "div",
                "grid-2",
                [
                    section(t("디스크", "Disks"), storage.show(|storage| disks(storage))),
                    quorum::view(&quorum),
                ],
            ),
        ])
    });
    page(t("클러스터", "Cluster"), None, Html::default(), body)
}

/// Renders the counts of brokers, topics, partitions and groups, the group with the most lag, and
/// the cluster id.
fn cluster_summary(cluster: &Cluster, overview: Option<&Overview>) -> Html {
    let count = |count: usize| trusted_text(&format::count(count as i64));
    let (internal, own): (Vec<_>, Vec<_>) = cluster
        .topics
        .iter()
        .partition(|topic| topic.is_system_topic());
    let partitions =
        |topics: &[&Topic]| count(topics.iter().map(|topic| topic.partitions.len()).sum());
    let mut numbers = vec![
        (t("브로커", "Brokers"), count(cluster.brokers.len())),
        (
            t("토픽", "Topics"),
            link(&Route::to("topics"), count(own.len())),
        ),
        (t("파티션", "Partitions"), partitions(&own)),
        (
            t("내부 토픽", "Internal topics"),
            link(
                &Route::to("topics").with("internal", "1"),
                count(internal.len()),
            ),
        ),
        // The brokers' table counts these too.
        (
            t("내부 파티션", "Internal partitions"),
            partitions(&internal),
        ),
    ];

    if let Some(Overview { groups, .. }) = overview {
        numbers.push((
            t("그룹", "Groups"),
            link(&Route::to("groups"), count(groups.len())),
        ));
        let behind = groups
            .iter()
            .filter_map(|group| Some((group.totallag.filter(|lag| *lag > 0)?, &group.group)));
        numbers.extend(behind.max().map(|(lag, id)| {
            let lag = muted(&t!(" · 랙 {}", " · lag {}", format::count(lag)));
            (
                t("가장 뒤처진 그룹", "Furthest behind"),
                fragment([link(&group_route(id), text(id)), lag]),
            )
        }));
    }
    numbers.push((t("클러스터 ID", "Cluster id"), text(&cluster.id)));
    facts(numbers)
}

/// Records the total lag of all groups as a new sample, and plots the samples.
fn lag_plot(overview: Option<&Overview>) -> Html {
    let points = LAG.with_borrow_mut(|samples| {
        if let Some(Overview {
            observed_at,
            groups,
            ..
        }) = overview
        {
            samples.push(
                *observed_at,
                groups
                    .iter()
                    .filter_map(|group| Some(group.totallag? as f64))
                    .sum(),
            );
        }
        samples.points()
    });

    plot(
        t("모든 그룹의 랙", "Lag of all groups"),
        t("레코드", "records"),
        &[Series {
            name: String::new(),
            points,
        }],
    )
}

/// A row in the console's table of brokers, with a broker's version and its numbers of leaders,
/// replicas and out-of-sync replicas.
struct BrokerRow {
    id: i32,
    /// `None` while it is not in the cluster.
    broker: Option<Broker>,
    version: String,
    leaders: i64,
    replicas: i64,
    out_of_sync: i64,
}

/// Renders the table of brokers, including those that are down, with their addresses and their
/// counts of leaders and replicas.
fn brokers(cluster: &Cluster, versions: &NodeVersions) -> Html {
    let present = cluster
        .brokers
        .iter()
        .map(|broker| (broker.id, Some(broker.clone())));
    let row = |(id, broker)| {
        let version = versions.of(id).unwrap_or_default().to_owned();
        let mut row = BrokerRow {
            id,
            broker,
            version,
            leaders: 0,
            replicas: 0,
            out_of_sync: 0,
        };

        for partition in cluster
            .partitions()
            .filter(|partition| partition.replicas.contains(&id))
        {
            row.replicas += 1;
            row.leaders += i64::from(partition.leader == id);
            row.out_of_sync += i64::from(!partition.in_sync.contains(&id));
        }
        row
    };

    let rows = cluster
        .missing_brokers()
        .into_iter()
        .map(|id| (id, None))
        .chain(present)
        .map(row)
        .collect();
    let address = |broker: &Broker| {
        let rack = broker
            .rack
            .as_ref()
            .map(|rack| format!(" · rack {rack}"))
            .unwrap_or_default();
        format!("{}:{}{rack}", broker.host, broker.port)
    };
    Table::new(t("브로커", "Brokers"), &Rc::new(rows))
        .column(t("브로커", "Broker"), |row: &BrokerRow| {
            link(
                &Route::to("broker").with("name", row.id.to_string()),
                trusted_text(&t!("브로커 {}", "broker {}", row.id)),
            )
        })
        .medium()
        .column(t("상태", "State"), |row| match row.broker {
            Some(_) => badge(Tone::Good, t("실행 중", "Running")),
            None => badge(Tone::Bad, t("꺼짐", "Down")),
        })
        .text(t("주소", "Address"), move |row| {
            row.broker.as_ref().map(address).unwrap_or_default()
        })
        .hide_on_phone()
        .number(t("리더 파티션", "Partitions led"), |row| {
            Some(row.leaders)
        })
        .number(t("복제본", "Replicas"), |row| Some(row.replicas))
        .hide_on_phone()
        .number(t("ISR 밖", "Out of sync"), |row| Some(row.out_of_sync))
        .hide_on_phone()
        .text(t("버전", "Version"), |row| row.version.clone())
        .medium()
        .hide_on_phone()
        .view()
}

/// Renders the table of the brokers' log directories, with each one's log size and free space.
fn disks(storage: &Storage) -> Html {
    Table::new(t("디스크", "Disks"), &Rc::new(storage.disks.clone()))
        .column(t("디렉터리", "Directory"), |disk| {
            fragment([
                el(
                    "b",
                    "",
                    [trusted_text(&t!("브로커 {} ", "broker {} ", disk.broker))],
                ),
                el("span", "muted", [text(&disk.path)]),
            ])
        })
        .bytes(t("로그", "Logs"), |disk| {
            (!disk.is_offline).then_some(disk.log_bytes)
        })
        .narrow()
        .column(t("남은 공간", "Free"), |disk| match disk.space {
            _ if disk.is_offline => badge(Tone::Bad, t("오프라인", "Offline")),
            Some((free, _)) if disk.is_nearly_full() => badge(Tone::Warn, format::bytes(free)),
            Some((free, total)) => {
                let share = format!(" {} %", (free as f64 * 100.0 / total as f64) as i64);
                fragment([
                    trusted_text(&format::bytes(free)),
                    el("span", "muted minor", [trusted_text(&share)]),
                ])
            }
            None => muted("–"),
        })
        .class("number")
        .view()
}
