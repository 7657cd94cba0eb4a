//! The first steps in a cluster without topics: the demo, the addresses, a client's first lines.

use super::dialogs::{ConfirmDialog, Dialogs};
use crate::model::flow::{Flow, Kind, Node};
use crate::prelude::*;
use crate::ui::change::action_with_message;
use crate::ui::notice::notify;

/// The demo's source connector.
pub(super) const SOURCE: &str = "ottla-demo-shop";
const SINK: &str = "ottla-demo-billing";
const QUERY_PREFIX: &str = "CTAS_OTTLA_DEMO_SALES_";
const ORDERS_BY_CITY: &str =
    "SELECT city, COUNT(*) FROM ottla_demo_orders GROUP BY city EMIT CHANGES;";

/// Renders the introduction for a cluster without topics, which offers to start the demo.
#[component]
pub(super) fn Welcome() -> Html {
    use_language();
    // Some(Ok) while the demo starts.
    let state = use_state(|| None::<Outcome<()>>);
    let told = state.setter();
    let start = Callback::from(move |()| {
        told.set(Some(Ok(())));
        let told = told.clone();
        let here = Route::current();
        // The request must outlive this component, which unmounts when the first topic appears.
        wasm_bindgen_futures::spawn_local(async move {
            match http::send_api_request("POST", "demo").await {
                Ok(_) if here == Route::current() => Route::to("flow").go(),
                outcome if here == Route::current() => told.set(Some(outcome.map(drop))),
                outcome => notify(outcome.transpose()),
            }
        });
    });

    let is_starting = *state == Some(Ok(()));
    let label = if is_starting {
        t("데모를 시작하는 중…", "Starting the demo…")
    } else {
        t("데모 시작", "Start the demo")
    };
    let demo = vec![
        el(
            "h2",
            "",
            [trusted_text(t(
                "예제 데이터로 둘러보기",
                "Look around with sample data",
            ))],
        ),
        el(
            "p",
            "",
            [trusted_text(t(
                "데모는 예제 주문을 Connect, 스키마 레지스트리, 윈도우 쿼리, 레이크로 흘려보냅니다. 느린 컨슈머도 하나 있습니다. 언제든 지울 수 있습니다.",
                "The demo sends sample orders through Connect, the schema registry, a windowed query and the lake, with one slow consumer. You can remove it at any time.",
            ))],
        ),
        el("div", "row", [submit("button go", label, !is_starting)]),
        state
            .iter()
            .filter_map(|result| result.as_ref().err())
            .map(problem)
            .collect(),
        command(&demo_command()),
    ];

    el(
        "div",
        "grid-2 welcome",
        [form("stack", start, demo), own_client()],
    )
}

/// Renders the page with the addresses of Kafka and its services, and sample client code. The
/// header links to it from every page.
#[component]
pub(super) fn AddressesPage() -> Html {
    use_language();
    page(
        t("주소", "Addresses"),
        None,
        Html::default(),
        el("div", "welcome", [own_client()]),
    )
}

/// Suggests things to try while the demo runs.
pub(super) fn next_steps() -> Html {
    let named = |path, name| Route::to(path).with("name", name);
    let steps = [
        (
            named("topic", "ottla_demo_orders").with("from", "live"),
            t("주문이 들어오는 것 보기", "Watch the orders arrive"),
            t(
                "Avro 레코드를 스키마로 풀어서 실시간으로 보여 줍니다.",
                "Avro records, decoded by their schema as they come.",
            ),
        ),
        (
            named("group", "connect-ottla-demo-billing"),
            t("뒤처지는 이유 찾기", "Find out why billing is behind"),
            t(
                "이 컨슈머는 일부러 느립니다. 랙과 그 이유가 나옵니다.",
                "This consumer is slow on purpose. See its lag and the reason.",
            ),
        ),
        (
            named("table", "ottla_demo_sales"),
            t("레이크 테이블 열기", "Open the lake's table"),
            t(
                "10초마다 상품별 합계가 한 행씩 쌓입니다.",
                "One row for each product and each ten seconds.",
            ),
        ),
        (
            Route::to("sql").with("q", ORDERS_BY_CITY),
            t("SQL로 물어보기", "Ask in SQL"),
            t(
                "도시별 주문 수를 실시간으로 셉니다.",
                "Count the orders of each city as they come.",
            ),
        ),
    ];

    let step = |(route, title, detail): (Route, &str, &str)| {
        el(
            "li",
            "",
            [
                link(&route, el("b", "", [trusted_text(title)])),
                el("p", "muted", [trusted_text(detail)]),
            ],
        )
    };
    section(
        t("다음에 해 볼 것", "Try next"),
        el("ul", "next-steps", steps.map(step)),
    )
}

/// Renders the addresses and sample code for connecting the user's own client.
fn own_client() -> Html {
    let server = server();
    let parts = [
        (Part::Registry, t("스키마 레지스트리", "Schema registry")),
        (Part::Connect, "Connect"),
        (Part::Sql, "SQL"),
        (Part::Lake, t("레이크", "Lake")),
    ];
    let urls = parts
        .into_iter()
        .filter_map(|(part, name)| Some((name, text(server.url_of(part)?))));
    let python = format!(
        "from kafka import KafkaProducer\nproducer = KafkaProducer(bootstrap_servers={})\nproducer.send(\"orders\", b\"hello\").get()",
        Json::from(&*server.bootstrap)
    );
    el(
        "div",
        "stack",
        [
            el(
                "h2",
                "",
                [trusted_text(t(
                    "내 클라이언트 연결하기",
                    "Connect your own client",
                ))],
            ),
            facts(
                [("Kafka", text(&server.bootstrap))]
                    .into_iter()
                    .chain(urls)
                    .collect(),
            ),
            when(server.user.is_none(), || block(python)),
            command(
                &Command::new("echo hello")
                    .pipe(Command::tool("kafka-console-producer.sh").option("--topic", "orders")),
            ),
        ],
    )
}

/// Tells whether `flow` has a connector or the query of the demo, and so something to remove.
pub(super) fn has_demo(flow: &Flow) -> bool {
    flow.nodes.iter().any(|Node { kind, name, .. }| match kind {
        Kind::Source | Kind::Sink => [SOURCE, SINK].contains(&&**name),
        Kind::Query => name.starts_with(QUERY_PREFIX),
        _ => false,
    })
}

/// Renders the button that removes the demo after a confirmation.
pub(super) fn remove_button(dialogs: &Dialogs) -> Html {
    let title = t("데모 지우기", "Remove the demo");
    let run = action_with_message(|| http::send_api_request("DELETE", "demo"));
    let note = t(
        "데모가 만든 커넥터, 쿼리, 테이블, 스키마, 토픽만 지웁니다.",
        "This removes the demo's connectors, query, table, schemas and topics, and nothing else.",
    );
    button(
        title,
        dialogs.confirm_opener(
            ConfirmDialog::new(
                title.to_owned(),
                t("제거", "Remove"),
                demo_command().flag("--remove"),
                run,
            )
            .note(note),
        ),
    )
}

/// Builds the `ottla demo` command line for this server's URL.
fn demo_command() -> Command {
    Command::new("ottla demo").option("--url", server().api.trim_end_matches("/console/api/"))
}
