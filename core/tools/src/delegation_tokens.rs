//! `kafka-delegation-tokens`: creates, renews, expires and describes tokens (KIP-48, KIP-373).

use base64::prelude::{BASE64_STANDARD as BASE64, Engine as _};
use ottla_base::time::{Instant, Timestamp};
use ottla_client::{Destination, Reply};
use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;
use ottla_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::admin::Admin;
use super::client_config::admin_session;
use super::failure::{Refusal, refusal};
use super::load::date_format::DateFormat;
use super::options::{BOOTSTRAP, Manual, OptionSpec, Options, flag, value};
use super::runner::{Next, Runner, Steps};
use super::{Environment, Exit, Output, ToolCx};

const MANUAL: Manual = Manual {
    about: "This tool helps to create, renew, expire, or describe delegation tokens.",
    specs: &SPECS,
};

static SPECS: [OptionSpec; 11] = [
    BOOTSTRAP,
    flag("create", "Creates a token."),
    flag(
        "describe",
        "Shows the tokens that the user may see, or those of --owner-principal.",
    ),
    flag("expire", "Gives a token an earlier end."),
    value(
        "expiry-time-period",
        "ms",
        "From now to the token's end; -1 ends it at once.",
    ),
    value("hmac", "hmac", "The token's secret, in Base64."),
    value(
        "max-life-time-period",
        "ms",
        "The longest life; -1 for delegation.token.max.lifetime.ms.",
    ),
    value(
        "owner-principal",
        "User:name",
        "The user that the token acts for.",
    ),
    flag("renew", "Gives a token a later end."),
    value(
        "renew-time-period",
        "ms",
        "From now to the new end; -1 for delegation.token.expiry.time.ms.",
    ),
    value(
        "renewer-principal",
        "User:name",
        "A user that may renew the token; may be repeated.",
    ),
];

/// Each action, the options that it needs, and those that it cannot have.
const ACTIONS: [(&str, &[&str], &[&str]); 4] = [
    (
        "create",
        &["max-life-time-period"],
        &["hmac", "renew-time-period", "expiry-time-period"],
    ),
    (
        "renew",
        &["hmac", "renew-time-period"],
        &[
            "renewer-principal",
            "max-life-time-period",
            "expiry-time-period",
            "owner-principal",
        ],
    ),
    (
        "expire",
        &["hmac", "expiry-time-period"],
        &[
            "max-life-time-period",
            "renew-time-period",
            "owner-principal",
        ],
    ),
    (
        "describe",
        &[],
        &[
            "renew-time-period",
            "max-life-time-period",
            "hmac",
            "expiry-time-period",
        ],
    ),
];
const HEADS: [&str; 8] = [
    "TOKENID",
    "HMAC",
    "OWNER",
    "REQUESTER",
    "RENEWERS",
    "ISSUEDATE",
    "EXPIRYDATE",
    "MAXDATE",
];

/// The request that `kafka-delegation-tokens` sends: create, renew, expire or describe.
#[derive(Clone, Debug)]
enum Action {
    Create(CreateDelegationTokenRequest),
    Renew(RenewDelegationTokenRequest),
    Expire(ExpireDelegationTokenRequest),
    Describe(DescribeDelegationTokenRequest),
}

/// Parses the arguments of `kafka-delegation-tokens` and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    let options = MANUAL.read(arguments, |message| MANUAL.usage(&message))?;
    let chosen = options.only(&ACTIONS.map(|(name, ..)| name));
    let Some((name, needed, excluded)) =
        ACTIONS.into_iter().find(|(name, ..)| Some(*name) == chosen)
    else {
        return Err(MANUAL.usage(
            "Command must include exactly one action: --create, --renew, --expire or --describe",
        ));
    };

    let required = [&["bootstrap-server", "command-config"], needed].concat();
    let usage = |message: String| MANUAL.usage(&message);
    options.require(&required).map_err(usage)?;
    options.exclude(name, excluded).map_err(usage)?;

    let (request, details) = action(name, &options).map_err(|sentence| Exit::error(&sentence))?;
    let greeting = Output {
        stdout: format!("Calling {name} token operation {details}\n"),
        ..Output::default()
    };
    Ok(Runner::new(admin_session(&options, environment)?, request).greets(greeting))
}

/// Builds the request for the `kafka-delegation-tokens` action `name`, such as `create` or `renew`.
/// Also returns the text that the tool prints before sending it.
fn action(name: &str, options: &Options) -> Result<(Action, String), String> {
    let period = |option| options.number::<i64>(option).map(Option::unwrap_or_default);
    let listed = |option| {
        options
            .values(option)
            .map(str::trim)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let given = options.value("hmac").unwrap_or_default();
    let hmac = BASE64
        .decode(given)
        .map_err(|_| "--hmac is not Base64")?
        .into();

    let mut owners = principals(options, "owner-principal")?.into_iter();
    Ok(match name {
        "create" => {
            let (owner_principal_type, owner_principal_name) = owners.next().unzip();
            let renewers = principals(options, "renewer-principal")?.into_iter();
            let renewers = renewers
                .map(|(principal_type, principal_name)| CreatableRenewers {
                    principal_type,
                    principal_name,
                })
                .collect();
            let max_lifetime_ms = period("max-life-time-period")?;
            let request = CreateDelegationTokenRequest {
                owner_principal_type,
                owner_principal_name,
                renewers,
                max_lifetime_ms,
            };

            let renewers = listed("renewer-principal");
            (
                Action::Create(request),
                format!("with renewers :[{renewers}] , max-life-time-period :{max_lifetime_ms}"),
            )
        }
        "renew" => {
            let ms = period("renew-time-period")?;
            let request = RenewDelegationTokenRequest {
                hmac,
                renew_period_ms: ms,
            };
            (
                Action::Renew(request),
                format!("with hmac :{given} , renew-time-period :{ms}"),
            )
        }
        "expire" => {
            let ms = period("expiry-time-period")?;
            let request = ExpireDelegationTokenRequest {
                hmac,
                expiry_time_period_ms: ms,
            };
            (
                Action::Expire(request),
                format!("with hmac :{given} , expire-time-period :{ms}"),
            )
        }
        _ if owners.len() == 0 => (
            Action::Describe(DescribeDelegationTokenRequest { owners: None }),
            "for current user.".to_owned(),
        ),
        _ => {
            let owners =
                owners.map(
                    |(principal_type, principal_name)| DescribeDelegationTokenOwner {
                        principal_type,
                        principal_name,
                    },
                );
            let request = DescribeDelegationTokenRequest {
                owners: Some(owners.collect()),
            };
            (
                Action::Describe(request),
                format!("for owners: [{}]", listed("owner-principal")),
            )
        }
    })
}

/// Parses each value of an option into a principal type and name.
fn principals(options: &Options, option: &str) -> Result<Vec<(Str, Str)>, String> {
    let parse = |text: &str| match text.trim().split_once(':') {
        Some((kind, name)) => Ok((kind.into(), name.into())),
        None => Err(format!(
            "expected a string in format principalType:principalName but got {text}"
        )),
    };
    options.values(option).map(parse).collect()
}

impl Steps for Action {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        match self.clone() {
            Self::Create(request) => admin.ask(now, &Destination::Any, (3, 3), request),
            Self::Renew(request) => admin.ask(now, &Destination::Any, (1, 2), request),
            Self::Expire(request) => admin.ask(now, &Destination::Any, (1, 2), request),
            Self::Describe(request) => admin.ask(now, &Destination::Any, (1, 3), request),
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let Some(reply) = replies.first() else {
            return Ok(Next::Again);
        };
        let (error_code, said) = self.decode_response(reply)?;
        match ErrorCode::of(error_code) {
            ErrorCode::None => cx.output.stdout.push_str(&said),
            ErrorCode::NotController => return Ok(Next::Again),
            error => return Err(refusal(error, None)),
        }
        Ok(Next::Exit(0))
    }
}

impl Action {
    /// Decodes the response to this delegation token command. Returns its error code, and the text
    /// to print on success.
    fn decode_response(&self, reply: &Reply) -> Result<(i16, String), Refusal> {
        let completed = |name, end| {
            format!(
                "Completed {name} operation. New expiry date : {}",
                date(end)
            )
        };
        Ok(match self {
            Self::Create(asked) => {
                let it: CreateDelegationTokenResponse = reply.decode()?;
                let row = token_row(
                    &it.token_id,
                    &it.hmac,
                    [
                        (&it.principal_type, &it.principal_name),
                        (
                            &it.token_requester_principal_type,
                            &it.token_requester_principal_name,
                        ),
                    ],
                    asked
                        .renewers
                        .iter()
                        .map(|renewer| (&renewer.principal_type, &renewer.principal_name)),
                    [
                        it.issue_timestamp_ms,
                        it.expiry_timestamp_ms,
                        it.max_timestamp_ms,
                    ],
                );

                (
                    it.error_code,
                    format!(
                        "Created delegation token with tokenId : {}\n{}{row}",
                        it.token_id,
                        format_row(HEADS)
                    ),
                )
            }
            Self::Renew(_) => {
                let answer: RenewDelegationTokenResponse = reply.decode()?;
                (
                    answer.error_code,
                    completed("renew", answer.expiry_timestamp_ms),
                )
            }
            Self::Expire(_) => {
                let answer: ExpireDelegationTokenResponse = reply.decode()?;
                (
                    answer.error_code,
                    completed("expire", answer.expiry_timestamp_ms),
                )
            }
            Self::Describe(_) => {
                let answer: DescribeDelegationTokenResponse = reply.decode()?;
                let mut said = format!(
                    "Total number of tokens : {}{}",
                    answer.tokens.len(),
                    format_row(HEADS)
                );
                said.extend(answer.tokens.iter().map(|token| {
                    token_row(
                        &token.token_id,
                        &token.hmac,
                        [
                            (&token.principal_type, &token.principal_name),
                            (
                                &token.token_requester_principal_type,
                                &token.token_requester_principal_name,
                            ),
                        ],
                        token
                            .renewers
                            .iter()
                            .map(|renewer| (&renewer.principal_type, &renewer.principal_name)),
                        [
                            token.issue_timestamp,
                            token.expiry_timestamp,
                            token.max_timestamp,
                        ],
                    )
                }));
                (answer.error_code, said)
            }
        })
    }
}

/// Formats a token as a table row. `parties` are its owner and requester, and `times` its issue,
/// expiry and maximum time.
fn token_row<'a>(
    id: &str,
    hmac: &[u8],
    parties: [(&'a Str, &'a Str); 2],
    renewers: impl Iterator<Item = (&'a Str, &'a Str)>,
    times: [Timestamp; 3],
) -> String {
    let principal = |(kind, name)| format!("{kind}:{name}");
    let [owner, requester] = parties.map(principal);
    let [issued, expires, most] = times.map(date);
    let renewers = format!(
        "[{}]",
        renewers.map(principal).collect::<Vec<_>>().join(", ")
    );
    format_row([
        id,
        &BASE64.encode(hmac),
        &owner,
        &requester,
        &renewers,
        &issued,
        &expires,
        &most,
    ])
}

/// Formats one row of the delegation token table, with fixed-width columns.
fn format_row([id, hmac, owner, requester, renewers, issued, expires, most]: [&str; 8]) -> String {
    format!(
        "\n{id:15} {hmac:30} {owner:15} {requester:15} {renewers:25} {issued:15} {expires:15} {most:15}\n"
    )
}

/// Formats a time as `yyyy-MM-dd'T'HH:mm`.
fn date(time: Timestamp) -> String {
    DateFormat::parse("yyyy-MM-dd'T'HH:mm")
        .map(|format| format.format(time))
        .unwrap_or_default()
}
