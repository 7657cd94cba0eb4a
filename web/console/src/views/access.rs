//! The cluster's ACLs, its users of SCRAM, and its quotas.

mod acls;
mod quotas;
mod users;

use super::dialogs::use_dialogs;
use crate::prelude::*;

/// Renders the page with the cluster's ACLs, SCRAM users and quotas.
#[component]
pub(super) fn Access() -> Html {
    let route = use_route();
    let dialogs = use_dialogs();
    let names = [
        ("", t("ACL", "ACLs")),
        ("users", t("사용자", "Users")),
        ("quotas", t("쿼터", "Quotas")),
    ];
    let (add, list) = match route.get("tab") {
        "users" => (
            primary_button(
                t("사용자 추가", "Add a user"),
                users::add_dialog_opener(&dialogs),
            ),
            html! { <users::Users/> },
        ),
        "quotas" => (
            primary_button(
                t("쿼터 추가", "Add a quota"),
                quotas::dialog_opener(&dialogs, None),
            ),
            html! { <quotas::Quotas/> },
        ),
        _ => (
            primary_button(t("ACL 추가", "Add an ACL"), acls::dialog_opener(&dialogs)),
            html! { <acls::Acls/> },
        ),
    };

    page(
        t("권한", "Access"),
        None,
        add,
        fragment([tabs(&route, "tab", &names), list, dialogs.view()]),
    )
}
