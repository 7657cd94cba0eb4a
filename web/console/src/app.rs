//! The frame around the pages: navigation, the visitor, language and theme.

use wasm_bindgen::closure::Closure;

use crate::browser::{address, document, input};
use crate::model::server::Server;
use crate::model::words::set_korean;
use crate::prelude::*;
use crate::ui::hooks::{Language, reload_all};
use crate::ui::notice::Notice;
use crate::views::{PAGES, sections};

/// Draws the console into the element `#console`.
pub fn start() {
    let Some(root) = document().get_element_by_id("console") else {
        return;
    };
    root.set_text_content(None);
    input::draw_at_once();
    yew::Renderer::<App>::with_root(root).render();
}

/// Renders the whole console: the header, the page for the current URL, and the footer.
#[component]
fn App() -> Html {
    let redraw = use_force_update();
    let on_navigation = redraw.clone();
    use_effect_with((), |()| {
        let listener = Closure::<dyn Fn()>::new(move || on_navigation.force_update());
        address::on_navigation(&listener.into_js_value());
    });
    set_korean(address::setting("lang") == "ko");

    let is_known = use_load((), 0, |()| async {
        Server::install(
            address::absolute("api/"),
            &http::fetch_api_json("server").await?,
        );
        Ok(())
    });

    let route = Route::current();
    let open = PAGES.iter().find(|page| page.path == route.path);
    // The key resets a page's state when its `name` parameter changes.
    let key = format!("{} {}", route.path, route.get("name"));
    let body = is_known.show(|_| {
        let view = open.map_or_else(not_found, |page| (page.view)());
        html! { <><ContextProvider<Route> {key} context={route}>{ view }</ContextProvider<Route>></> }
    });
    let header = [
        logo_link(),
        navigation(open.map_or("", |page| page.section)),
        settings(&redraw),
    ];
    let language = Language {
        is_korean: is_korean(),
    };
    html! {
        <ContextProvider<Language> context={language}>
            { el("header", "top", header) }
            <main tabindex="-1"><Notice/>{ body }</main>
            { footer() }
        </ContextProvider<Language>>
    }
}

fn not_found() -> Html {
    let sentence = t(
        "이 주소에는 페이지가 없습니다.",
        "There is no page at this address.",
    );
    page(
        t("없는 페이지", "No such page"),
        None,
        Html::default(),
        empty(sentence, None),
    )
}

/// Renders the logo and product name as a link to the cluster page.
fn logo_link() -> Html {
    let logo = [
        icon("M1 3h14M1 8h9M1 13h12"),
        icon("M13 0v8"),
        trusted_text("Ottla"),
    ];
    el("div", "name", [link(&Route::to("cluster"), fragment(logo))])
}

/// Renders the links to the console's sections, marking the one whose path is `open` as current.
fn navigation(open: &str) -> Html {
    let sections = sections()
        .into_iter()
        .filter(|(path, _)| PAGES.iter().any(|page| page.path == *path));
    let tabs = sections.map(|(path, label)| tab(&Route::to(path), label, path == open));
    el("nav", "", tabs.collect::<Vec<_>>())
}

/// Renders the user's name, the link to the Addresses page, and the language and theme buttons.
fn settings(redraw: &UseForceUpdateHandle) -> Html {
    let choose = |attribute: &'static str, value: &'static str| {
        let redraw = redraw.clone();
        Callback::from(move |_| {
            address::save_setting(attribute, value);
            redraw.force_update();
            // Loaded data has sentences too.
            if attribute == "lang" {
                reload_all();
            }
        })
    };
    let language = |tag: &'static str, label: &'static str| {
        let current = (address::setting("lang") == tag).then_some("true");
        html! { <button type="button" lang={tag} aria-current={current} onclick={choose("lang", tag)}>{ label }</button> }
    };
    let (other, label) = match address::setting("data-theme").as_str() {
        "dark" => ("light", t("밝은 화면", "Light theme")),
        _ => ("dark", t("어두운 화면", "Dark theme")),
    };
    let theme = html! {
        <button type="button" class="theme" aria-label={label} title={label} onclick={choose("data-theme", other)}/>
    };
    let user = server()
        .user
        .as_ref()
        .map(|user| el("span", "user", [text(user)]))
        .unwrap_or_default();

    let addresses = link(
        &Route::to("addresses"),
        trusted_text(t("주소", "Addresses")),
    );
    el(
        "div",
        "settings",
        [
            user,
            addresses,
            language("ko", "한국어"),
            language("en", "EN"),
            theme,
        ],
    )
}

fn footer() -> Html {
    let server = server();
    let playground = || {
        html! { <>
            <a href="../?attach">{ t("그림으로 보기", "This cluster as a picture") }</a>
            <a href="../">{ t("플레이그라운드", "Playground") }</a>
        </> }
    };
    let about = [
        muted(&format!("Ottla {}", server.version)),
        muted(&server.bootstrap),
    ];
    el(
        "footer",
        "",
        [fragment(about), when(server.is_node, playground)],
    )
}
