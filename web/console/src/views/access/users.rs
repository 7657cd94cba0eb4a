//! The users of SCRAM. A password is salted in the tab, and goes no further.

use ottla_auth::scram::Scram;
use ottla_protocol::Bytes;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use wasm_bindgen::prelude::wasm_bindgen;

use crate::prelude::*;
use crate::views::dialogs::{Dialogs, Request, use_dialogs};

/// The default of `kafka-configs.sh`.
const ITERATIONS: i32 = 4096;
const SALT_BYTES: usize = 32;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = crypto, js_name = getRandomValues)]
    fn fill_randomly(bytes: &mut [u8]);
}

struct Credential {
    user: String,
    scram: Scram,
    iterations: i32,
}

fn mechanism(scram: Scram) -> &'static str {
    if scram == Scram::Sha256 { "SCRAM-SHA-256" } else { "SCRAM-SHA-512" }
}

#[component]
pub(super) fn Users() -> Html {
    let dialogs = use_dialogs();
    let body = use_load((), 0, |()| describe()).show(|credentials| {
        let sentence = t(
            "SCRAM 사용자가 없습니다. PLAIN 사용자와 인증서는 노드의 설정에 있어 여기에 나오지 않습니다.",
            "No user of SCRAM yet. Users of PLAIN and certificates are in the nodes' files, and are not listed here.",
        );
        let dialogs = dialogs.clone();
        let actions = move |it: &Credential| {
            let renew = small(t("비밀번호", "Password"), opens(&dialogs, &it.user, it.scram));
            el("div", "row", [renew, small(t("삭제", "Delete"), dialogs.confirms(deletion(it)))])
        };
        Table::new(t("사용자", "Users"), credentials)
            .text(t("사용자", "User"), |it| it.user.clone())
            .text(t("메커니즘", "Mechanism"), |it| mechanism(it.scram).to_owned())
            .number(t("반복 횟수", "Iterations"), |it| Some(it.iterations.into()))
            .minor()
            .column(t("작업", "Actions"), actions)
            .medium()
            .search(|it| it.user.clone())
            .empty(empty(sentence, None))
            .view()
    });
    all([body, dialogs.view()])
}

/// Returns the start of a `kafka-configs.sh` command that alters the user.
fn tool(user: &str) -> Command {
    Command::tool("kafka-configs.sh")
        .flag("--alter")
        .option("--entity-type", "users")
        .option("--entity-name", user)
}

/// Builds the confirmation dialog that deletes the credential.
fn deletion(Credential { user, scram, .. }: &Credential) -> Request {
    let deletions = vec![ScramCredentialDeletion { name: user.clone().into(), mechanism: *scram as i8 }];
    let run = action(move || alter(deletions.clone(), Vec::new()));
    let command = tool(user).option("--delete-config", mechanism(*scram));
    let note = t(
        "이 비밀번호로는 더 로그인할 수 없습니다. ACL과 이미 열린 연결은 남습니다.",
        "This password no longer logs in. The user's ACLs and open connections stay.",
    );
    Request::new(t!("사용자 삭제: {user}", "Delete the user {user}"), t("삭제", "Delete"), command, run)
        .note(note)
        .typed(user)
}

/// Returns a callback that opens the dialog for setting a user's password, or for adding a user if
/// `user` is empty.
pub(super) fn opens(dialogs: &Dialogs, user: &str, scram: Scram) -> Callback<()> {
    let user = user.to_owned();
    dialogs.opens(move |on_close| html! { <Password user={user.clone()} {scram} {on_close}/> })
}

#[derive(PartialEq, Properties)]
struct PasswordProps {
    user: String,
    scram: Scram,
    on_close: Callback<()>,
}

/// Renders the dialog that sets a user's password, or adds a user if `user` is empty.
#[component]
fn Password(PasswordProps { user, scram, on_close }: &PasswordProps) -> Html {
    let (name, password) = (use_state(|| user.clone()), use_state(String::new));
    let chosen = use_state(|| mechanism(*scram).to_owned());
    let naming = || {
        let mechanisms = [Scram::Sha512, Scram::Sha256].map(|it| (mechanism(it), mechanism(it)));
        let name = Field::of(t("이름", "Name"), &name).required().text();
        el("div", "grid-2", [name, Field::of(t("메커니즘", "Mechanism"), &chosen).select(&mechanisms)])
    };
    let fields = all([
        when(user.is_empty(), naming),
        Field::of(t("비밀번호", "Password"), &password).required().password(),
    ]);
    let title = match &**user {
        "" => t!("사용자 추가", "Add a user"),
        user => t!("새 비밀번호: {user}", "New password for {user}"),
    };
    let scram = if *chosen == mechanism(Scram::Sha256) { Scram::Sha256 } else { Scram::Sha512 };
    let (name, is_ready) = (name.trim().to_owned(), !name.trim().is_empty() && !password.is_empty());
    let command = tool(&name).option("--add-config", format!("{}=[password=…]", *chosen));
    let run = action(move || alter(Vec::new(), vec![upsertion(&name, scram, &password)]));
    Request::new(title, t("저장", "Save"), command, run).ready(is_ready).view(on_close.clone(), fields)
}

/// Derives a SCRAM credential from the password and a new random salt.
fn upsertion(user: &str, scram: Scram, password: &str) -> ScramCredentialUpsertion {
    let mut salt = [0; SALT_BYTES];
    fill_randomly(&mut salt);
    ScramCredentialUpsertion {
        name: user.to_owned().into(),
        mechanism: scram as i8,
        iterations: ITERATIONS,
        salted_password: scram.salted(password.as_bytes(), &salt, ITERATIONS).into(),
        salt: Bytes::copy_from_slice(&salt),
    }
}

/// Fetches the mechanism and iteration count of every user's SCRAM credentials.
async fn describe() -> Outcome<Vec<Credential>> {
    let response = kafka::ask(To::Any, (0, 0), DescribeUserScramCredentialsRequest { users: None }).await?;
    check(response.error_code, response.error_message.as_ref(), || Acl::cluster("Describe"))?;
    let mut credentials = Vec::new();
    for result in &response.results {
        credentials.extend(result.credential_infos.iter().map(|info| Credential {
            user: result.user.to_string(),
            scram: Scram::numbered(info.mechanism),
            iterations: info.iterations,
        }));
    }
    Ok(credentials)
}

async fn alter(
    deletions: Vec<ScramCredentialDeletion>,
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Outcome<()> {
    let request = AlterUserScramCredentialsRequest { deletions, upsertions };
    let results = kafka::ask(To::Controller, (0, 0), request).await?.results;
    results
        .iter()
        .try_for_each(|it| check(it.error_code, it.error_message.as_ref(), || Acl::cluster("Alter")))
}
