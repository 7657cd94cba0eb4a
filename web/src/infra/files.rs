//! Reads files from the page's server, and those that a visitor opens.

use js_sys::{Function, Promise, Reflect};
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;
use web_sys::{File, Response};

use super::address::window;

/// Fetches a file's text. `None` if the request fails.
pub async fn text(path: &str) -> Option<String> {
    let response: Response = JsFuture::from(window().fetch_with_str(path))
        .await
        .ok()?
        .dyn_into()
        .ok()?;
    if !response.ok() {
        return None;
    }

    JsFuture::from(response.text().ok()?)
        .await
        .ok()?
        .as_string()
}

/// Reads the text of a file that the user has given to the browser. Returns `None` if reading
/// fails.
pub async fn read(file: File) -> Option<String> {
    JsFuture::from(file.text()).await.ok()?.as_string()
}

/// Loads the host's list of lessons by `www/course.js`, which may look for more lessons behind the
/// `open` one. The error says what is wrong with the index.
pub(crate) async fn course(open: u8) -> Result<String, String> {
    let text = |value: JsValue| value.as_string().unwrap_or_default();
    call_script("loadCourse", &open.into())
        .await
        .map(text)
        .map_err(text)
}

/// Calls an asynchronous function that `www/boot.js` has put on the window, without waiting for the
/// future to be polled. Where there is none, the result is `undefined`.
pub(super) fn call_script(name: &str, argument: &JsValue) -> JsFuture {
    let function = Reflect::get(&window(), &name.into()).and_then(JsCast::dyn_into::<Function>);
    let result = function.and_then(|function| function.call1(&JsValue::NULL, argument));
    JsFuture::from(Promise::resolve(&result.unwrap_or_default()))
}
