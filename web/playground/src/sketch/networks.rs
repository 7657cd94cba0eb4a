//! Docker's network beside its host: the listeners of a broker that advertises the name of its
//! container, and the two connections of a client.

use ottla_node::config::{BrokerConfig, Listener};

use super::{Sheet, Sketch};
use crate::Machines;
use crate::headline::truncate_text;
use crate::program::is_container;
use crate::shell::Terminal;

/// The upper edge of the broker, and of its first listener.
const BROKER: i64 = 62;
const LISTENERS: i64 = 90;
const ROW: i64 = 52;
const LISTENERS_MAX: usize = 3;

/// A running console producer or consumer, with its bootstrap address and whether it runs outside
/// Docker's network.
struct Client {
    name: &'static str,
    is_on_host: bool,
    /// Its first `--bootstrap-server`.
    host: String,
    port: u16,
}

/// Draws Docker's network beside its host, with a broker's listeners and a client's connections.
/// Returns `None` unless a broker advertises a container name.
pub(crate) fn draw(world: &Machines, terminals: &[Terminal], sheet: Sheet) -> Option<Sketch> {
    let is_inside = |config: &BrokerConfig| {
        config
            .advertised_listeners
            .iter()
            .any(|listener| is_container(&listener.host))
    };
    let (id, broker) = world.hosts().find(|(_, host)| is_inside(&host.config))?;
    let listeners: Vec<&Listener> = broker
        .config
        .advertised_listeners
        .iter()
        .take(LISTENERS_MAX)
        .collect();

    let mut sketch = Sketch::for_sheet(sheet);
    let edge = sketch.width / 2;
    let rows = ROW * listeners.len() as i64;
    sketch.height = LISTENERS + rows + 14;

    sketch.rect("network", [1, 1, edge - 1, sketch.height - 2]);
    sketch.text(
        "strong",
        10,
        20,
        sheet.localize("Docker 네트워크", "Docker network"),
    );
    sketch.text("strong", edge + 12, 20, sheet.localize("호스트", "host"));

    let class = if broker.node().is_some() {
        "machine"
    } else {
        "severed"
    };
    sketch.rect(class, [8, BROKER, edge - 18, LISTENERS - BROKER + rows + 4]);
    sketch.text(
        "strong",
        16,
        BROKER + 19,
        &format!("{} {id}", sheet.localize("브로커", "broker")),
    );

    for (listener, y) in listeners.iter().zip((LISTENERS..).step_by(ROW as usize)) {
        let bound = broker
            .config
            .listeners
            .iter()
            .find(|candidate| candidate.name == listener.name)
            .unwrap_or(listener);
        let words = if sketch.is_wide() {
            ["listeners: ", "advertised.listeners: "]
        } else {
            ["", "→ "]
        };
        sketch.path("guide", format!("M8 {y}H{}", edge - 10));
        sketch.text(
            "number",
            16,
            y + 20,
            &format!(
                "{}{} :{}",
                words[0],
                truncate_text(&listener.name),
                bound.port
            ),
        );

        sketch.text(
            "number news",
            16,
            y + 42,
            &format!("{}{}", words[1], address(listener)),
        );
    }

    let clients = || {
        terminals
            .iter()
            .filter_map(|terminal| client(world, terminal))
    };
    if let Some(client) = clients().find(|client| !client.is_on_host) {
        sketch.text("group", 16, 44, client.name);
        sketch.path("trail", format!("M96 40h14V{}m-4-6l4 6 4-6", BROKER - 1));
    }

    if let Some(client) = clients().find(|client| client.is_on_host) {
        // The listener of the first connection decides which address the metadata names.
        let running = world.hosts().filter(|(_, host)| host.node().is_some());
        let mut all = running.flat_map(|(id, host)| {
            host.config
                .listeners
                .iter()
                .map(move |listener| (id, listener))
        });
        let first =
            all.find(|(_, listener)| listener.port == client.port && !is_container(&client.host));
        let row = first.and_then(|(_, first)| {
            listeners
                .iter()
                .position(|listener| listener.name == first.name)
        });
        let y = LISTENERS + ROW * row.unwrap_or(0) as i64;
        let bootstrap = format!("{}:{}", truncate_text(&client.host), client.port);

        // A connection to another broker's port is drawn only up to the network's edge.
        let end = first.map(|(to, _)| if to == id { edge - 9 } else { edge });
        sketch.text("group end", sketch.width, 44, client.name);
        draw_connection(&mut sketch, ["1.", "bootstrap", &bootstrap], y + 19, end);
        if let Some(second) = row.map(|row| listeners[row]) {
            let end = (broker.node().is_some() && !is_container(&second.host)).then_some(edge - 9);
            draw_connection(
                &mut sketch,
                ["2.", "advertised", &address(second)],
                y + 43,
                end,
            );
        }
    }
    Some(sketch)
}

/// Formats a listener as `host:port`, shortening a long host name.
fn address(listener: &Listener) -> String {
    format!("{}:{}", truncate_text(&listener.host), listener.port)
}

/// Describes the terminal's running producer or consumer for the network diagram. Returns `None` if
/// neither is running with a `--bootstrap-server` address.
fn client(world: &Machines, terminal: &Terminal) -> Option<Client> {
    let name = ["consumer", "producer"].into_iter().find(|suffix| {
        terminal
            .running()
            .is_some_and(|tool| tool.ends_with(suffix))
    })?;
    let servers = terminal.option("--bootstrap-server")?;
    let (host, port) = servers.split(',').next()?.rsplit_once(':')?;
    let is_on_host = world.program(terminal.process()?)?.is_on_host;
    Some(Client {
        name,
        is_on_host,
        host: host.to_owned(),
        port: port.parse().ok()?,
    })
}

/// Draws a client's connection in the Docker networking diagram, as a labelled arrow whose tip is
/// at (`end`, `y`). If `end` is `None`, the connection is shown failing outside Docker's network.
fn draw_connection(
    sketch: &mut Sketch,
    [number, purpose, address]: [&str; 3],
    y: i64,
    end: Option<i64>,
) {
    let x = sketch.width - 8;
    let edge = sketch.width / 2;
    let text = if sketch.is_wide() {
        format!("{number} {purpose} {address}")
    } else {
        format!("{number}{address}")
    };
    let class = match end {
        Some(end) => {
            sketch.path("trail", format!("M{x} 52V{y}H{end}m6-4l-6 4 6 4"));
            "number end"
        }
        None => {
            sketch.path("severed", format!("M{x} 52V{y}H{}", edge + 12));
            sketch.path(
                "cross",
                format!("M{} {}l10 10m0-10l-10 10", edge + 7, y - 5),
            );
            "number end fault"
        }
    };
    sketch.text(class, x - 6, y - 5, &text);
}
