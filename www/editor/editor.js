// @ts-check
// <code-editor> shows the <textarea> inside it with CodeMirror. The page only ever sees that
// textarea, which is also what a visitor gets while this file loads, or if it cannot.
// With `language="sql"` it is the console's: Tab leaves it, and it follows the attribute `text`.

// A browser remembers a failed import by its address, so a retry passes its query on.
const library = await import(new URL(`library.js${new URL(import.meta.url).search}`, import.meta.url).href);
const { EditorView, HighlightStyle, tags } = library;

const colours = HighlightStyle.define([
  { tag: tags.keyword, color: "var(--consumer)", fontWeight: "600" },
  { tag: [tags.string, tags.special(tags.string)], color: "var(--done)" },
  { tag: [tags.number, tags.bool, tags.null], color: "var(--fault)" },
  { tag: [tags.function(tags.variableName), tags.function(tags.propertyName), tags.className], color: "var(--flight)" },
  { tag: tags.comment, color: "var(--text-3)" },
]);

const theme = EditorView.theme({
  "&": { height: "100%" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "inherit", scrollbarWidth: "thin" },
  ".cm-content": { padding: "8px 0", caretColor: "var(--text)" },
  ".cm-placeholder": { color: "var(--text-3)" },
  ".cm-gutters": { background: "none", border: "none", color: "var(--text-3)" },
  ".cm-lineNumbers .cm-gutterElement": { minWidth: "36px", paddingRight: "8px" },
  "&.cm-focused .cm-matchingBracket": { background: "var(--line)" },
});

class CodeEditor extends HTMLElement {
  static observedAttributes = ["text"];

  /** @type {{ focus(): void, destroy(): void, dispatch(change: object): void, state: { doc: { length: number } } } | undefined} */
  #view;

  attributeChangedCallback() {
    // The page sets the textarea's value in the same turn.
    queueMicrotask(() => {
      const insert = this.querySelector("textarea")?.value;
      if (this.#view && insert !== String(this.#view.state.doc)) this.#view.dispatch({ changes: { from: 0, to: this.#view.state.doc.length, insert } });
    });
  }

  connectedCallback() {
    // The page may add the textarea just after this element.
    queueMicrotask(() => this.#mount());
  }

  disconnectedCallback() {
    this.#view?.destroy();
    this.#view = undefined;
  }

  #mount() {
    const field = this.querySelector("textarea");
    if (!field || this.#view) return;
    const hadFocus = document.activeElement === field;
    const isSql = this.getAttribute("language") === "sql";
    const label = this.getAttribute("label") ?? field.ariaLabel;
    /** The playground handles these keys on the textarea. The console hears the real ones, around the editor. */
    const forwarded = ["Mod-s", "Mod-Enter", "Escape"].map((key) => ({
      key,
      stopPropagation: !isSql,
      run: () => {
        if (!isSql) field.dispatchEvent(new KeyboardEvent("keydown", { key: key.replace("Mod-", ""), ctrlKey: key !== "Escape", bubbles: true }));
        return true;
      },
    }));
    const copyBack = (/** @type {{ docChanged: boolean, state: { doc: object } }} */ update) => {
      if (!update.docChanged) return;
      field.value = String(update.state.doc);
      field.dispatchEvent(new InputEvent("input", { bubbles: true }));
    };
    // In a shadow root CodeMirror needs no <style> element, which the page's policy forbids.
    const root = this.shadowRoot ?? this.attachShadow({ mode: "open", delegatesFocus: true });
    this.#view = new EditorView({
      doc: field.value,
      selection: { anchor: field.selectionStart },
      root,
      parent: root,
      extensions: [
        theme,
        library.lineNumbers(),
        library.history(),
        library.bracketMatching(),
        library.indentOnInput(),
        library.indentUnit.of("    "),
        library.syntaxHighlighting(colours),
        label?.endsWith(".py") ? library.pythonLanguage : [],
        isSql ? [library.StandardSQL.language, library.placeholder(field.placeholder)] : [],
        library.keymap.of([...forwarded, ...(isSql ? [] : [library.indentWithTab]), ...library.defaultKeymap, ...library.historyKeymap]),
        EditorView.lineWrapping,
        EditorView.contentAttributes.of({ "aria-label": label }),
        EditorView.updateListener.of(copyBack),
      ],
    });
    if (isSql) keepOutOfSight(field, root);
    if (hadFocus) this.#view?.focus();
  }
}

/**
 * Scripts that fill in the console's textarea keep working, while people see and reach only the editor.
 * @param {HTMLTextAreaElement} field
 * @param {ShadowRoot} root
 */
function keepOutOfSight(field, root) {
  Object.assign(field, { tabIndex: -1, ariaHidden: "true", ariaLabel: null });
  Object.assign(field.style, { position: "absolute", width: "1px", height: "1px", minHeight: "0", padding: "0", opacity: "0" });
  root.append(document.createElement("slot"));
}

customElements.define("code-editor", CodeEditor);

export {};
