//! The command line of `kafka-transactions`.

use crate::options::{OptionSpec, value};
use crate::subcommands::{CLUSTER, Command, Grammar, Typed};

const TOPIC: OptionSpec = value("topic", "topic", "The topic.");
const PARTITION: OptionSpec = value("partition", "partition", "The partition's number.");
const BROKER: OptionSpec = value(
    "broker-id",
    "id",
    "Asks this broker instead of the leaders.",
);

const NUMBERS: &[(&str, Typed)] = &[
    ("broker-id", Typed::Integer),
    ("coordinator-epoch", Typed::Integer),
    ("duration-filter", Typed::Long),
    ("max-transaction-timeout", Typed::Integer),
    ("partition", Typed::Integer),
    ("producer-epoch", Typed::Integer),
    ("producer-id", Typed::Long),
    ("start-offset", Typed::Long),
];

/// Declares a subcommand of `kafka-transactions`, with its options and the names of the required
/// ones.
const fn command(
    name: &'static str,
    help: &'static str,
    options: &'static [OptionSpec],
    required: &'static [&'static str],
) -> Command {
    Command {
        name,
        help,
        options,
        required,
        typed: NUMBERS,
        exclusive: &[],
    }
}

pub(crate) static GRAMMAR: Grammar = Grammar {
    name: "kafka-transactions.sh",
    about: "Shows transactions and their producers, and finds and aborts transactions that hang.",
    options: &[
        value(
            "command-config",
            "file",
            "A properties file for the admin client.",
        ),
        CLUSTER[0],
    ],
    commands: &[
        command(
            "list",
            "Lists transactional ids.",
            &[
                value(
                    "duration-filter",
                    "ms",
                    "Only transactions that began longer ago than this.",
                ),
                value("transactional-id-pattern", "regex", "Only ids that match."),
            ],
            &[],
        ),
        command(
            "describe",
            "Shows the transaction of one id.",
            &[value("transactional-id", "id", "The transactional id.")],
            &["transactional-id"],
        ),
        command(
            "describe-producers",
            "Shows the producers that a partition knows.",
            &[BROKER, TOPIC, PARTITION],
            &["topic", "partition"],
        ),
        command(
            "abort",
            "Aborts a hanging transaction in one partition.",
            &[
                TOPIC,
                PARTITION,
                value("start-offset", "offset", "The transaction's first offset."),
                value(
                    "producer-id",
                    "id",
                    "Instead of --start-offset, with both epochs.",
                ),
                value("producer-epoch", "epoch", "The producer's epoch."),
                value(
                    "coordinator-epoch",
                    "epoch",
                    "The epoch of its coordinator.",
                ),
            ],
            &["topic", "partition"],
        ),
        command(
            "find-hanging",
            "Finds open transactions that no coordinator will end.",
            &[
                BROKER,
                value(
                    "max-transaction-timeout",
                    "minutes",
                    "Only those idle for longer (default 15).",
                ),
                TOPIC,
                PARTITION,
            ],
            &[],
        ),
        command(
            "forceTerminateTransaction",
            "Aborts the open transaction of an id, and fences its producer.",
            &[value("transactionalId", "id", "The transactional id.")],
            &["transactionalId"],
        ),
    ],
    letters: &[],
    needs_cluster: true,
};
