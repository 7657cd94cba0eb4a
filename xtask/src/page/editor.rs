//! Bundles CodeMirror, which the editors of the playground and the console load on first use.

use std::fs;
use std::path::Path;

use super::BUILD_MAX;
use crate::shell::{Outcome, command, run};
use crate::tools;

/// CodeMirror with all that it depends on, so that every build has the same versions.
pub const CODEMIRROR: &[&str] = &[
    "@codemirror/autocomplete@6.20.4",
    "@codemirror/commands@6.11.2",
    "@codemirror/lang-python@6.2.1",
    "@codemirror/lang-sql@6.10.0",
    "@codemirror/language@6.13.2",
    "@codemirror/state@6.7.6",
    "@codemirror/streamparser@6.0.0",
    "@codemirror/view@6.45.0",
    "@lezer/common@1.5.7",
    "@lezer/highlight@1.2.5",
    "@lezer/lr@1.4.15",
    "@lezer/python@1.1.22",
    "@marijn/find-cluster-break@1.0.4",
    "crelt@1.0.7",
    "style-mod@4.1.5",
    "w3c-keyname@2.2.8",
];
const BUNDLER: &str = "esbuild@0.28.2";

/// The names that `www/editor/editor.js` uses. The bundle has nothing else.
const EXPORTS: &str = r#"
export { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
export { defaultKeymap, history, historyKeymap, indentWithTab } from "@codemirror/commands";
export { HighlightStyle, bracketMatching, indentOnInput, indentUnit, syntaxHighlighting } from "@codemirror/language";
export { pythonLanguage } from "@codemirror/lang-python";
export { StandardSQL } from "@codemirror/lang-sql";
export { tags } from "@lezer/highlight";
"#;

/// Writes `editor/library.js` into the folder of a page.
pub fn bundle(folder: &Path) -> Outcome {
    tools::npm_packages("editor", &[CODEMIRROR, &[BUNDLER]].concat())?;
    let place = tools::folder().join("editor");
    fs::write(place.join("library.js"), EXPORTS)?;
    let mut esbuild = command([
        place.join("node_modules/.bin/esbuild"),
        place.join("library.js"),
    ]);
    esbuild.args([
        "--bundle",
        "--minify",
        "--format=esm",
        "--log-level=warning",
    ]);

    esbuild.arg(format!(
        "--outfile={}",
        folder.join("editor/library.js").display()
    ));
    run(esbuild, BUILD_MAX)
}
