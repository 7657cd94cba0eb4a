//! A broker's header: its identity, state and actions.

use yew::prelude::*;

use super::ClusterProps;
use super::parts::{button, element, emits, icon, words};
use crate::i18n::{Text, shared, t};
use crate::playground::{BrokerView, Operation, Subject};

/// Renders a broker's header, with its name, state and actions. `cut` names the broker's network
/// links that are cut.
pub fn head(props: &ClusterProps, broker: &BrokerView, cut: Option<&str>) -> Html {
    let lang = props.lang;
    let id = broker.id;
    let name = button(
        "broker-name",
        &lang.broker(id),
        emits(&props.on_select, Some(Subject::Broker(id))),
    );
    let fault = match cut {
        Some(cut) if !is_unwell(broker) => Some(cut),
        _ => states(broker).next().map(|state| lang.text(state)),
    };
    let state = match fault {
        Some(state) => words("span", "state fault", state),
        None if broker.controller => element(
            "span",
            "state controller",
            vec![
                icon("caret", "M8 3l5 5-5 5-5-5z"),
                words("span", "", lang.pick("컨트롤러", "controller")),
            ],
        ),
        None => Html::default(),
    };

    let action =
        |name: Text, command: String| button("", lang.text(name), emits(&props.on_run, command));
    let mut actions: Vec<Html> = operations(broker)
        .map(|operation| action(self::name(operation), command(broker, operation)))
        .collect();
    actions.push(action(
        t("설정 열기", "Edit config"),
        format!("nano /opt/kafka/config/server-{id}.properties"),
    ));

    let summary = vec![
        icon("dots", "M3 8h0M8 8h0M13 8h0"),
        words(
            "span",
            "unseen",
            &lang.fill(t("브로커 {0} 메뉴", "Menu of broker {0}"), &[&id]),
        ),
    ];
    let menu = element(
        "details",
        "menu operations",
        vec![element("summary", "", summary), element("div", "", actions)],
    );
    element(
        "div",
        if is_unwell(broker) {
            "broker-head unwell"
        } else {
            "broker-head"
        },
        vec![name, state, menu],
    )
}

/// Tells whether the broker is stopped, paused or cut off from the network.
pub fn is_unwell(broker: &BrokerView) -> bool {
    !broker.is_running || broker.is_paused || broker.is_cut_off
}

/// Returns the status labels that apply to a broker: down, paused, cut off or joining. A healthy
/// broker has none.
fn states(broker: &BrokerView) -> impl Iterator<Item = Text> {
    let is_joining = broker.is_fenced && !is_unwell(broker);
    let all = [
        (!broker.is_running, shared::BROKER_DOWN),
        (broker.is_paused, t("일시 정지", "paused")),
        (broker.is_cut_off, t("연결 끊김", "cut off")),
        (is_joining, t("합류 중", "joining")),
    ];
    all.into_iter().filter(|(is, _)| *is).map(|(_, text)| text)
}

/// Lists the actions that the user can apply to a simulated broker in its current state, such as
/// starting, killing or pausing it.
fn operations(broker: &BrokerView) -> impl Iterator<Item = Operation> {
    let runs = broker.is_running;
    let all = [
        (!runs, Operation::Start),
        (runs, Operation::Kill),
        (runs && !broker.is_paused, Operation::Stop),
        (runs && !broker.is_paused, Operation::Pause),
        (broker.is_paused, Operation::Resume),
        (runs && !broker.is_cut_off, Operation::CutOff),
        (broker.is_cut_off, Operation::Reconnect),
    ];
    all.into_iter()
        .filter(|(may, _)| *may)
        .map(|(_, operation)| operation)
}

/// Returns the label of an operation on a broker, such as killing or pausing it.
fn name(operation: Operation) -> Text {
    match operation {
        Operation::Kill => t("강제 종료", "Kill"),
        Operation::Stop => t("종료", "Stop"),
        Operation::Start => t("시작", "Start"),
        Operation::Pause => t("일시 정지", "Pause"),
        Operation::Resume => t("재개", "Resume"),
        Operation::CutOff => t("연결 끊기", "Cut off"),
        Operation::Reconnect => t("연결", "Reconnect"),
    }
}

/// Returns the shell command that applies an operation, such as a kill or a pause, to this broker.
fn command(broker: &BrokerView, operation: Operation) -> String {
    let id = broker.id;
    let process = broker.process_id;
    match operation {
        Operation::Kill => format!("kill -9 {process}"),
        Operation::Stop => format!("kafka-server-stop.sh --node-id={id}"),
        Operation::Start => {
            format!("kafka-server-start.sh -daemon /opt/kafka/config/server-{id}.properties")
        }
        Operation::Pause => format!("kill -STOP {process}"),
        Operation::Resume => format!("kill -CONT {process}"),
        Operation::CutOff => format!("docker network disconnect kafka kafka-{id}"),
        Operation::Reconnect => format!("docker network connect kafka kafka-{id}"),
    }
}
