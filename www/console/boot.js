// @ts-check
// Takes over the visitor's language and theme, and starts the console's program.
import { absolute } from "./host.js";

const address = new URL(location.href);

/**
 * The address wins over what was chosen before, here or in the playground.
 * @param {string} name
 * @param {string[]} values the default first
 */
function setting(name, values) {
  let value = address.searchParams.get(name);
  address.searchParams.delete(name);
  try {
    if (value && values.includes(value)) localStorage.setItem(`ottla.${name}`, value);
    value ??= localStorage.getItem(`ottla.${name}`);
  } catch {
    // Some private windows have no storage.
  }
  return values.find((known) => known === value) ?? values[0];
}

const isDark = matchMedia("(prefers-color-scheme: dark)").matches;
document.documentElement.lang = setting("lang", navigator.language.startsWith("ko") ? ["ko", "en"] : ["en", "ko"]);
document.documentElement.dataset.theme = setting("theme", isDark ? ["dark", "light"] : ["light", "dark"]);
history.replaceState(null, "", address.pathname + address.search);

// The second click of a double click would repeat an action, or meet the button that has taken
// its place, as Stop takes that of Run.
addEventListener(
  "click",
  (event) => {
    if (event.detail < 2 || !(event.target instanceof Element) || !event.target.closest("button.go, button.danger")) return;
    event.preventDefault();
    event.stopPropagation();
  },
  { capture: true },
);

import(absolute("console.js"))
  .then((program) => program.default({ module_or_path: absolute("console_bg.wasm") }))
  .catch((error) => {
    const text = document.querySelector(".before");
    if (text) text.textContent = `콘솔을 켜지 못했습니다. The console did not start. ${error}`;
  });
