//! The form of a new or an existing connector, made of its plugin's definitions.

use super::{Plugins, connector_path};
use crate::model::connectors::short_class;
use crate::model::settings::{CLASS, Config, NAME, Setting, is_secret, is_secret_key};
use crate::prelude::*;
use crate::views::dialogs::details;

/// Renders the page for creating or editing a connector. If the URL names neither a connector nor a
/// class, it lists the plugins to choose from.
#[component]
pub(crate) fn ConnectorForm() -> Html {
    let route = use_route();
    let name = route.get("name").to_owned();
    let class = route.get("class").to_owned();
    let first = use_load(
        (name.clone(), class.clone()),
        0,
        |(name, class)| async move {
            match &*name {
                "" => Ok(Config(vec![(CLASS.to_owned(), class)])),
                name => Ok(Config::from_json(
                    &http::get(Part::Connect, &(connector_path(name) + "/config")).await?,
                )),
            }
        },
    );
    let editor = || {
        first.show(|first| html! { <Editor first={Rc::clone(first)} is_new={name.is_empty()}/> })
    };
    let list = (Route::to("connect"), "Connect");
    let (title, back, body) = match (&*name, short_class(&class)) {
        ("", "") => (t!("새 커넥터", "New connector"), list, html! { <Plugins/> }),
        ("", class) => (t!("새 {class}", "New {class}"), list, editor()),
        (name, _) => (
            t!("수정: {name}", "Edit {name}"),
            (Route::to("connector").with("name", name), name),
            editor(),
        ),
    };
    page(&title, Some(back), Html::default(), body)
}

/// The properties of the connector form: its initial configuration, and whether the connector is
/// new.
#[derive(PartialEq, Properties)]
struct EditorProps {
    first: Rc<Config>,
    is_new: bool,
}

/// The unsaved state of the connector form.
#[derive(Clone, Default)]
struct Draft {
    config: Config,
    /// The configuration that the form began with.
    first: Rc<Config>,
    /// As of the last validation.
    settings: Rc<Vec<Setting>>,
    /// Keys that came with the connector, from a file or by name. Their fields stand at the top.
    given: Vec<String>,
    /// Keys of addresses that came with a password in them.
    stored_secrets: Vec<String>,
    /// The visitor has tried to save, so the errors of empty fields are shown too.
    is_tried: bool,
    is_saving: bool,
    problem: Option<Problem>,
}

/// A shared handle on the connector form's unsaved state, which validation and save requests update
/// when they finish.
#[derive(Clone)]
struct Form {
    draft: Rc<std::cell::RefCell<Draft>>,
    redraw: UseForceUpdateHandle,
    is_new: bool,
}

/// Renders the form that creates or edits a connector, with validation and the equivalent `curl`
/// command.
#[component]
fn Editor(EditorProps { first, is_new }: &EditorProps) -> Html {
    use_language();
    let draft = use_mut_ref(|| {
        let given = first.0.iter().map(|(key, _)| key.clone()).collect();
        let secrets = first
            .0
            .iter()
            .filter(|(key, value)| is_secret(&[], key, value));
        let stored_secrets = secrets.map(|(key, _)| key.clone()).collect();
        Draft {
            config: Config::clone(first),
            first: Rc::clone(first),
            given,
            stored_secrets,
            ..Draft::default()
        }
    });
    let editing = Form {
        draft,
        redraw: use_force_update(),
        is_new: *is_new,
    };

    let validation = use_task();
    let saving = use_task();
    let own = editing.clone();
    let validate = Callback::from(move |()| validation.start(own.clone().validate()));
    use_effect_with((), {
        let validate = validate.clone();
        move |()| validate.emit(())
    });

    let own = editing.clone();
    let save = Callback::from(move |()| {
        if !own.draft.borrow().is_saving {
            own.change(|draft| {
                (draft.is_tried, draft.is_saving, draft.problem) = (true, true, None);
            });
            saving.start(own.clone().save());
        }
    });

    let draft = editing.draft.borrow().clone();
    let (method, path, body) = editing.request(&draft.config.masked(&draft.settings));
    let verb = if *is_new {
        t("만들기", "Create")
    } else {
        t("저장", "Save")
    };
    let side = [
        el(
            "div",
            "same",
            [
                muted(t("터미널에서는", "In a terminal")),
                command(&Command::curl(Part::Connect, method, &path, Some(&body))),
            ],
        ),
        draft.problem.as_ref().map(problem).unwrap_or_default(),
        el(
            "div",
            "row end",
            [submit("button go", verb, !draft.is_saving)],
        ),
    ];

    // A plugin may dial its database to validate, so a half-typed host or password is not sent.
    let fields = html! { <div class="stack" onchange={validate.reform(|_| ())}>{ editing.fields(&draft) }</div> };
    let on_add = {
        let editing = editing.clone();
        validate.reform(move |config| editing.add(&config))
    };
    let fields = el("div", "stack", [fields, html! { <MoreKeys {on_add}/> }]);
    form(
        "connector-form",
        save,
        vec![fields, el("div", "stack", side)],
    )
}

impl Form {
    /// Updates the draft and redraws the form.
    fn change(&self, change: impl FnOnce(&mut Draft)) {
        change(&mut self.draft.borrow_mut());
        self.redraw.force_update();
    }

    /// Merges `config` into the connector configuration being edited. An existing connector keeps
    /// its name.
    fn add(&self, config: &Config) {
        let is_fixed = |key: &str| !self.is_new && key == NAME;
        for (key, value) in config.0.iter().filter(|(key, _)| !is_fixed(key)) {
            self.change(|draft| {
                draft.config.put(key, value);
                if !draft.given.contains(key) {
                    draft.given.push(key.clone());
                }
            });
        }
    }

    /// Returns the method, path and body of the request that saves the connector. A new one uses
    /// POST, which refuses a name that is taken; PUT would replace that connector.
    fn request(&self, config: &Config) -> (&'static str, String, Json) {
        let name = config.get(NAME);
        if self.is_new {
            (
                "POST",
                "connectors".to_owned(),
                Json::object([(NAME, name.into()), ("config", config.json())]),
            )
        } else {
            ("PUT", connector_path(name) + "/config", config.json())
        }
    }

    /// Has Connect validate the entered configuration, and updates the form's fields and errors
    /// from the response.
    async fn validate(self) {
        let config = self.draft.borrow().config.clone();
        let path = format!(
            "connector-plugins/{}/config/validate",
            http::encode_segment(config.get(CLASS))
        );
        let answer = http::send(Part::Connect, "PUT", &path, Some(&config.json())).await;
        self.change(|draft| match answer {
            Ok(answer) => draft.settings = Rc::new(Setting::from_validation(&answer)),
            Err(problem) => {
                draft.problem.get_or_insert(problem);
            }
        });
    }

    /// Sends the connector's configuration to Connect, and opens the connector's page. On failure
    /// it shows the error and validates the form again.
    async fn save(self) {
        let config = self.draft.borrow().config.clone();
        match self.send(&config).await {
            Ok(()) => Route::to("connector")
                .with("name", config.get(NAME).trim())
                .go(),
            Err(problem) => {
                self.change(|draft| (draft.is_saving, draft.problem) = (false, Some(problem)));
                self.validate().await;
            }
        }
    }

    /// Saves `config`, unless that would undo what someone else has done since the form was opened.
    /// A PUT also creates a connector that was deleted.
    async fn send(&self, config: &Config) -> Outcome<()> {
        let (method, path, body) = self.request(config);
        if !self.is_new {
            let first = Rc::clone(&self.draft.borrow().first);
            let refusal = match http::get(Part::Connect, &path).await {
                Err(Problem::Http(404, _)) => Some(t!(
                    "이 커넥터는 그 사이에 삭제되었습니다. 저장하지 않았습니다.",
                    "This connector has been deleted meanwhile. Nothing was saved."
                )),
                stored => (Config::from_json(&stored?).json() != first.json()).then(|| {
                    t!(
                        "이 커넥터는 그 사이에 바뀌었습니다. 페이지를 새로 고친 뒤 다시 수정하세요.",
                        "This connector has been changed meanwhile. Reload the page, and edit it again."
                    )
                }),
            };
            refusal.map_or(Ok(()), |sentence| Err(Problem::Invalid(sentence)))?;
        }
        http::send(Part::Connect, method, &path, Some(&body))
            .await
            .map(drop)
    }

    /// Renders the connector form's fields. Settings that are essential or already configured come
    /// first. The others follow in a collapsible section for each group.
    fn fields(&self, draft: &Draft) -> Html {
        if draft.settings.is_empty() && draft.problem.is_none() {
            return crate::ui::hooks::loading();
        }

        let is_defined = |key: &&String| draft.settings.iter().any(|setting| setting.key == **key);
        let undefined = draft.given.iter().filter(|key| !is_defined(key));
        let undefined: Vec<_> = undefined
            .map(|key| Setting {
                key: key.clone(),
                ..Setting::default()
            })
            .collect();
        let mut groups: Vec<(Option<&str>, Vec<&Setting>)> = vec![(None, Vec::new())];

        for setting in draft.settings.iter().chain(&undefined) {
            if setting.key == CLASS || (setting.key == NAME && !self.is_new) {
                continue;
            }
            let group = (!setting.is_essential() && !draft.given.contains(&setting.key))
                .then_some(&*setting.group);
            match groups.iter_mut().find(|(own, _)| *own == group) {
                Some((_, settings)) => settings.push(setting),
                None => groups.push((group, vec![setting])),
            }
        }

        let group = |(title, settings): (Option<&str>, Vec<&Setting>)| {
            let fields = el(
                "div",
                "stack",
                settings
                    .iter()
                    .map(|setting| self.field(draft, setting))
                    .collect::<Vec<_>>(),
            );
            let Some(title) = title else { return fields };
            let title = if title.is_empty() {
                t("플러그인의 다른 설정", "More settings of the plugin")
            } else {
                title
            };

            let has_error =
                draft.is_tried && settings.iter().any(|setting| !setting.errors.is_empty());
            let mark = if has_error {
                t(" · 오류 있음", " · has errors")
            } else {
                ""
            };
            details(&format!("{title}{mark}"), fields)
        };
        groups.into_iter().map(group).collect()
    }

    /// Renders the input for one connector setting, with its value in `draft`, its hint and any
    /// validation errors.
    fn field(&self, draft: &Draft, setting: &Setting) -> Html {
        let key = &*setting.key;
        let value = draft.config.get(&setting.key);
        let editing = self.clone();
        let own = setting.key.clone();
        let on_change = Callback::from(move |value: String| {
            editing.change(|draft| {
                draft.config.set(&own, &value);
                for setting in Rc::make_mut(&mut draft.settings)
                    .iter_mut()
                    .filter(|setting| setting.key == own)
                {
                    setting.errors.clear();
                }
            });
        });

        let shows_errors = !setting.errors.is_empty() && (draft.is_tried || !value.is_empty());
        let field = Field::new(key, value, on_change)
            .hint(hint(setting))
            .error(shows_errors.then(|| setting.errors.join(" ")))
            .placeholder(if draft.config.has(key) {
                ""
            } else {
                &setting.default
            });
        let field = if setting.is_required {
            field.required()
        } else {
            field
        };
        let is_hidden = is_secret_key(&draft.settings, key)
            || draft
                .stored_secrets
                .iter()
                .any(|secret_key| secret_key == key);
        let control = match &*setting.choices {
            _ if is_hidden => field.password(),
            _ if value.contains('\n') => field.area(5),
            [_, ..] if setting.kind != "LIST" => field.select(&choices(setting, value)),
            _ => field.text(),
        };

        let is_text = ["STRING", "LIST", "PASSWORD", ""].contains(&&*setting.kind);
        let may_be_empty = draft.config.has(key) || is_text && !setting.default.is_empty();
        let emptiness = when(value.is_empty() && may_be_empty, || {
            self.emptiness(draft, key)
        });

        // Validation adds fields, and the one with the focus has to keep it.
        html! { <div key={key} class="setting">{ control }{ emptiness }</div> }
    }

    /// Renders the choice of what a blank field means: the default, or an empty value.
    fn emptiness(&self, draft: &Draft, key: &str) -> Html {
        let editing = self.clone();
        let own = key.to_owned();
        let on_change = Callback::from(move |is_empty| {
            editing.change(|draft| {
                if is_empty {
                    draft.config.put(&own, "");
                } else {
                    draft.config.set(&own, "");
                }
            });
        });
        let label = t!(
            "{key}: 기본값 대신 빈 값",
            "Empty instead of the default: {key}"
        );
        checkbox(label, draft.config.has(key), on_change)
    }
}

/// Returns the help text of a connector setting: its documentation, followed by its importance if
/// that is medium or low.
fn hint(setting: &Setting) -> String {
    let importance = match &*setting.importance {
        "MEDIUM" => t("중요도 보통", "Medium importance"),
        "LOW" => t("중요도 낮음", "Low importance"),
        // The settings of high importance are those that the form begins with.
        _ => return setting.documentation.clone(),
    };
    format!("{} · {importance}", setting.documentation)
}

/// Lists the `(value, label)` options of a setting: unset, the plugin's choices, and the current
/// value if it is not among them.
fn choices<'a>(setting: &'a Setting, value: &'a str) -> Vec<(&'a str, String)> {
    let unset = match &setting.default {
        default if default.is_empty() => t!("(설정 안 함)", "(not set)"),
        default => t!("(기본값: {default})", "(default: {default})"),
    };
    let mut values: Vec<&str> = setting.choices.iter().map(String::as_str).collect();
    if !value.is_empty() && !values.contains(&value) {
        values.push(value);
    }

    let label = |value: &str| {
        if setting.kind == "CLASS" {
            short_class(value)
        } else {
            value
        }
        .to_owned()
    };
    [("", unset)]
        .into_iter()
        .chain(values.into_iter().map(|value| (value, label(value))))
        .collect()
}

/// The properties of the control that adds further settings to a connector's form.
#[derive(PartialEq, Properties)]
struct MoreKeysProps {
    on_add: Callback<Config>,
}

/// Renders a text area for pasting settings, as properties or JSON, into the connector form. It
/// lets the user import a whole file, or set keys that the plugin does not define, such as
/// converter and client settings.
#[component]
fn MoreKeys(props: &MoreKeysProps) -> Html {
    use_language();
    let pasted = use_state(String::new);
    let error = use_state(|| None);
    let field = Field::for_state(t("Properties 또는 JSON", "Properties or JSON"), &pasted)
        .placeholder("value.converter.schemas.enable=false")
        .error((*error).clone())
        .area(5);
    let on_add = props.on_add.clone();
    let add = Callback::from(move |()| {
        let read = Config::parse(&pasted).map(|config| on_add.emit(config));
        read.iter().for_each(|()| pasted.set(String::new()));
        error.set(read.err());
    });
    let content = el(
        "div",
        "stack",
        [
            field,
            el(
                "div",
                "row",
                [button(t("양식에 넣기", "Add to the form"), add)],
            ),
        ],
    );

    details(
        t(
            "다른 키 추가, 파일 붙여 넣기",
            "Add other keys, or paste a file",
        ),
        content,
    )
}
