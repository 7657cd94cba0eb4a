//! The users of SCRAM. A password is salted in the tab, and goes no further.

use ottla_auth::scram::Scram;
use ottla_protocol::Bytes;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use wasm_bindgen::prelude::wasm_bindgen;

use crate::prelude::*;
use crate::views::dialogs::{ConfirmDialog, Dialogs, use_dialogs};

/// The default of `kafka-configs.sh`.
const ITERATIONS: i32 = 4096;
const SALT_BYTES: usize = 32;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = crypto, js_name = getRandomValues)]
    fn fill_randomly(bytes: &mut [u8]);
}

/// A user with her SCRAM credentials, as the broker describes them: without any secret.
struct User {
    name: String,
    credentials: Vec<Credential>,
}

#[derive(Clone, Copy, PartialEq)]
struct Credential {
    scram: Scram,
    iterations: i32,
}

/// Returns the SASL mechanism's name, such as `SCRAM-SHA-256`.
fn mechanism(scram: Scram) -> &'static str {
    if scram == Scram::Sha256 {
        "SCRAM-SHA-256"
    } else {
        "SCRAM-SHA-512"
    }
}

/// Renders the table of SCRAM users, with buttons to change a password or delete a user.
#[component]
pub(super) fn Users() -> Html {
    let dialogs = use_dialogs();
    let body = use_load((), 0, |()| describe()).show(|users| {
        let sentence = t(
            "SCRAM 사용자가 없습니다. PLAIN 사용자와 인증서는 노드의 설정에 있어 여기에 나오지 않습니다.",
            "No user of SCRAM yet. Users of PLAIN and certificates are in the nodes' files, and are not listed here.",
        );
        let dialogs = dialogs.clone();
        let actions = move |user: &User| {
            let renew = password_dialog_opener(&dialogs, &user.name, &user.credentials);
            let delete = dialogs.confirm_opener(delete_dialog(user));
            el("div", "row", [small_button(t("비밀번호", "Password"), renew), small_button(t("삭제", "Delete"), delete)])
        };
        let mechanisms = |user: &User| Vec::from_iter(user.credentials.iter().map(|credential| mechanism(credential.scram))).join(", ");
        let iterations = |user: &User| user.credentials.iter().map(|credential| credential.iterations.into()).min();
        Table::new(t("사용자", "Users"), users)
            .text(t("사용자", "User"), |user| user.name.clone())
            .text(t("메커니즘", "Mechanisms"), mechanisms)
            .number(t("반복 횟수", "Iterations"), iterations)
            .hide_on_phone()
            .column(t("작업", "Actions"), actions)
            .medium()
            .search(|user| user.name.clone())
            .empty(empty(sentence, None))
            .view()
    });
    fragment([body, dialogs.view()])
}

/// Returns the `kafka-configs.sh` commands that give the user's `credentials` to `option`, each as
/// its mechanism followed by `suffix`. One request cannot name a user twice.
fn commands(user: &str, credentials: &[Credential], option: &str, suffix: &str) -> Command {
    let alter = Command::tool("kafka-configs.sh")
        .flag("--alter")
        .option("--entity-type", "users")
        .option("--entity-name", user);
    let each = credentials.iter().map(|credential| {
        let value = format!("{}{suffix}", mechanism(credential.scram));
        alter.clone().option(option, value)
    });
    each.reduce(Command::and).unwrap_or(alter)
}

/// Builds the confirmation dialog that deletes all credentials of a user.
fn delete_dialog(
    User {
        name: user,
        credentials,
    }: &User,
) -> ConfirmDialog {
    let name = user.clone();
    let run = action(move || delete(name.clone()));
    let command = commands(user, credentials, "--delete-config", "");
    let note = t(
        "이 사용자는 더 로그인할 수 없습니다. ACL과 이미 열린 연결은 남습니다.",
        "The user no longer logs in. The ACLs and open connections stay.",
    );
    ConfirmDialog::new(
        t!("사용자 삭제: {user}", "Delete the user {user}"),
        t("삭제", "Delete"),
        command,
        run,
    )
    .note(note)
    .typed(user)
}

/// Returns a callback that opens the dialog for adding a user.
pub(super) fn add_dialog_opener(dialogs: &Dialogs) -> Callback<()> {
    password_dialog_opener(dialogs, "", &[])
}

/// Returns a callback that opens the dialog for setting the password of a user's `credentials`.
fn password_dialog_opener(
    dialogs: &Dialogs,
    user: &str,
    credentials: &[Credential],
) -> Callback<()> {
    let user = user.to_owned();
    let credentials = credentials.to_vec();
    dialogs.opener(move |on_close| html! { <Password user={user.clone()} credentials={credentials.clone()} {on_close}/> })
}

/// The properties of the dialog that sets a user's SCRAM password.
#[derive(PartialEq, Properties)]
struct PasswordProps {
    user: String,
    credentials: Vec<Credential>,
    on_close: Callback<()>,
}

/// Renders the dialog that sets a user's password, or adds a user if `user` is empty.
#[component]
fn Password(
    PasswordProps {
        user,
        credentials,
        on_close,
    }: &PasswordProps,
) -> Html {
    let name = use_state(|| user.clone());
    let password = use_state(String::new);
    let chosen = use_state(|| mechanism(Scram::Sha512).to_owned());
    let users = use_load((), 0, |()| describe()).value().unwrap_or_default();
    let refusal = if user.is_empty() {
        check_new_name(name.trim(), &users).err()
    } else {
        None
    };
    let naming = || {
        let mechanisms =
            [Scram::Sha512, Scram::Sha256].map(|scram| (mechanism(scram), mechanism(scram)));
        let name = Field::for_state(t("이름", "Name"), &name)
            .required()
            .error(refusal.as_ref().map(Problem::to_string))
            .text();
        el(
            "div",
            "grid-2",
            [
                name,
                Field::for_state(t("메커니즘", "Mechanism"), &chosen).select(&mechanisms),
            ],
        )
    };

    let fields = fragment([
        when(user.is_empty(), naming),
        Field::for_state(t("비밀번호", "Password"), &password)
            .required()
            .password(),
    ]);
    let title = match &**user {
        "" => t!("사용자 추가", "Add a user"),
        user => t!("새 비밀번호: {user}", "New password for {user}"),
    };
    let scram = if *chosen == mechanism(Scram::Sha256) {
        Scram::Sha256
    } else {
        Scram::Sha512
    };

    let is_new = user.is_empty();
    let first = [Credential {
        scram,
        iterations: ITERATIONS,
    }];
    let is_ready = !name.trim().is_empty() && !password.is_empty() && refusal.is_none();
    let name = if is_new { name.trim() } else { user }.to_owned();
    let shown = if is_new { &first[..] } else { credentials };
    let command = commands(&name, shown, "--add-config", "=[password=…]");
    let run = action(move || {
        let new = is_new.then_some(first[0]);
        set_password(name.clone(), new, (*password).clone())
    });
    ConfirmDialog::new(title, t("저장", "Save"), command, run)
        .ready(is_ready)
        .view(on_close.clone(), fields)
}

/// Fails unless `name` can be that of a new user beside `users`.
fn check_new_name(name: &str, users: &[User]) -> Outcome<()> {
    let sentence = match name.split_once(':') {
        Some((kind, bare)) if kind.eq_ignore_ascii_case("User") => t!(
            "이름만 적으세요: {bare}. User: 접두사는 ACL에서 씁니다.",
            "Write only the name: {bare}. The prefix User: is for ACLs."
        ),
        _ if users.iter().any(|user| user.name == name) => t!(
            "이미 있는 사용자입니다. 비밀번호는 목록에서 바꾸세요.",
            "This user exists already. Change the password in the list."
        ),
        _ => return Ok(()),
    };
    Err(Problem::Invalid(sentence))
}

/// Adds a user with a `new` credential, or else replaces all the credentials that she has by now.
async fn set_password(name: String, new: Option<Credential>, password: String) -> Outcome<()> {
    let credentials = match new {
        Some(new) => check_new_name(&name, &describe().await?).map(|()| vec![new])?,
        None => credentials_of(&name).await?,
    };
    for credential in credentials {
        alter(Vec::new(), vec![upsertion(&name, credential, &password)]).await?;
    }
    Ok(())
}

/// Deletes all credentials that the user has by now.
async fn delete(name: String) -> Outcome<()> {
    for credential in credentials_of(&name).await? {
        let deletion = ScramCredentialDeletion {
            name: name.clone().into(),
            mechanism: credential.scram as i8,
        };
        alter(vec![deletion], Vec::new()).await?;
    }
    Ok(())
}

/// Fetches the credentials of a user, and fails if someone has deleted her meanwhile.
async fn credentials_of(name: &str) -> Outcome<Vec<Credential>> {
    let user = describe().await?.into_iter().find(|user| user.name == name);
    let gone = || {
        t!(
            "이 사용자는 이미 삭제되었습니다.",
            "This user has been deleted meanwhile."
        )
    };
    user.map(|user| user.credentials)
        .ok_or_else(|| Problem::Invalid(gone()))
}

/// Builds the AlterUserScramCredentials entry that sets a user's password, with a new random salt.
fn upsertion(user: &str, credential: Credential, password: &str) -> ScramCredentialUpsertion {
    let Credential { scram, iterations } = credential;
    let mut salt = [0; SALT_BYTES];
    fill_randomly(&mut salt);
    ScramCredentialUpsertion {
        name: user.to_owned().into(),
        mechanism: scram as i8,
        iterations,
        salted_password: scram.salted(password.as_bytes(), &salt, iterations).into(),
        salt: Bytes::copy_from_slice(&salt),
    }
}

/// Fetches the mechanism and iteration count of every user's SCRAM credentials.
async fn describe() -> Outcome<Vec<User>> {
    let response = kafka::ask(
        Destination::Any,
        (0, 0),
        DescribeUserScramCredentialsRequest { users: None },
    )
    .await?;
    check(response.error_code, response.error_message.as_ref(), || {
        Acl::cluster("Describe")
    })?;

    let users = response.results.iter().map(|result| {
        let credentials = result.credential_infos.iter().map(|info| Credential {
            scram: Scram::numbered(info.mechanism),
            iterations: info.iterations,
        });
        User {
            name: result.user.to_string(),
            credentials: credentials.collect(),
        }
    });
    Ok(users.filter(|user| !user.credentials.is_empty()).collect())
}

/// Deletes and sets SCRAM credentials with one AlterUserScramCredentials request. Fails with the
/// first error in the response.
async fn alter(
    deletions: Vec<ScramCredentialDeletion>,
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Outcome<()> {
    let request = AlterUserScramCredentialsRequest {
        deletions,
        upsertions,
    };
    let results = kafka::ask(Destination::Controller, (0, 0), request)
        .await?
        .results;
    results.iter().try_for_each(|result| {
        check(result.error_code, result.error_message.as_ref(), || {
            Acl::cluster("Alter")
        })
    })
}
