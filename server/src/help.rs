//! The texts of `--help` for the servers and the smaller commands.

pub(crate) const SERVERS: &str = "\
Usage: ottla server [FILE] [OPTION]...
       ottla up [FILE] [OPTION]... [--without SERVICE]... [--apply DIR]

`server` runs a node until Ctrl-C. FILE is a server.properties of Kafka's.
Without it the node keeps its data in ./data and listens on 127.0.0.1: Kafka on
9092, ZooKeeper's protocol on 2181, the playground and the console on 8080.

`up` also runs the services registry (8081), connect (8083), sql (8088) and lake
(8181). Their keys begin with their name, as in connect.plugin.path. If the node
asks for logins, each service gets a user and its ACLs.

  --override KEY=VALUE  Replaces a key of FILE. `ottla config` lists the keys.
  --join HOST:PORT      Joins that broker's cluster, and takes over replicas.
  --apply DIR           Runs `ottla apply DIR` once the services are ready.
  --log LEVELS          Sets the log's levels: fatal, error, warn, info, debug,
                        trace or LOGGER=LEVEL, separated by commas. The default
                        is RUST_LOG. The log goes to standard error.

kafka-server-start and zookeeper-server-start also take -daemon before FILE.
";

pub(crate) const TEST: &str = "\
Usage: ottla test [OPTION]... [-- COMMAND...]

Runs a temporary cluster on free ports, then COMMAND, and exits with its code.
COMMAND gets KAFKA_BOOTSTRAP_SERVERS, SPRING_KAFKA_BOOTSTRAP_SERVERS,
SCHEMA_REGISTRY_URL, OTTLA_CONFIG, and OTTLA_CONTROL_URL for faults.
Without COMMAND it prints the addresses as a line of JSON, and runs until
Ctrl-C, the end of its parent, or the end of a pipe on its standard input.

  --nodes COUNT              The number of nodes, from 1 (the default) to 9.
  --port PORT                The port of node 1. Further nodes take the next.
  --with SERVICE             Also runs registry, connect, sql or lake.
  --topic NAME[:PARTITIONS]  Creates a topic.
  --apply DIR                Applies a pipeline's folder, with its services.
  --user NAME:PASSWORD       Requires a login by SASL, and adds this user.
  --rule KEY=VALUE,...       Begins with a fault: one of error=NAME,
                             lose_response and delay_ms=MS, for the requests
                             that api, topic, client_id and count choose.
  --override KEY=VALUE       Sets a key of the nodes, or SERVICE.KEY.
  --keep                     Keeps the directory with the data and the logs.

Options may be repeated. docs/testing.md in the manual describes the faults.
";

pub(crate) const TOOLS: &str = "\
Usage: ottla tools

Lists Kafka's and Confluent's scripts that this binary has. Each takes the
options of its original, as in `ottla kafka-topics --list`.
";

pub(crate) const INSTALL_TOOLS: &str = "\
Usage: ottla install-tools DIR

Creates DIR/bin with Kafka's scripts, and DIR/config with their sample files.
";

pub(crate) const COMPLETIONS: &str = "\
Usage: ottla completions {bash,zsh,fish}

  bash: add `source <(ottla completions bash)` to ~/.bashrc
  zsh:  add `source <(ottla completions zsh)` to ~/.zshrc, after compinit
  fish: add `ottla completions fish | source` to ~/.config/fish/config.fish
";

pub(crate) const ENTRYPOINT: &str = "\
Usage: ottla entrypoint COMMAND [ARGUMENT]...

Starts a container: turns variables such as KAFKA_LISTENERS into settings, and
runs COMMAND. server/deploy/README.md in the manual lists the variables.
";

/// Checks that each help text fits into 24 lines of 80 columns.
#[test]
fn each_text_fits_one_screen() {
    for text in [SERVERS, TEST, TOOLS, INSTALL_TOOLS, COMPLETIONS, ENTRYPOINT] {
        assert!(
            text.lines().count() <= 24 && text.lines().all(|line| line.len() <= 80),
            "{text}"
        );
    }
}
