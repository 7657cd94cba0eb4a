// Starts the page's program; everything else is in it.
import init from "./page.js";
import { loadCourse, numbersOf } from "./course.js";
import { forgetWork, readWork, writeWork } from "./work.js";

const program = fetch(new URL("page_bg.wasm", import.meta.url));

/**
 * The engine is large, and loads once the page has come, which takes it over; it may have been
 * quicker and begun one itself.
 */
const begin = () => {
  const isAttached = new URLSearchParams(location.search).has("attach");
  if (!("engine" in window)) window.engine = new Worker(`engine-worker.js${isAttached ? "?attached" : ""}`, { type: "module" });
  // Only the engine draws what these rules are for.
  for (const href of ["streams.css", "parts.css"]) document.head.append(Object.assign(document.createElement("link"), { rel: "stylesheet", href }));
};
program.then((response) => response.clone().arrayBuffer()).then(begin, begin);

// Ottla's server says that it is one.
const [visit] = performance.getEntriesByType("navigation");
document.documentElement.toggleAttribute("data-server", !!visit?.serverTiming?.some(({ name }) => name === "ottla"));

init({ module_or_path: program }).catch((error) => {
  const place = document.getElementById("page");
  place.innerHTML = "";
  const text = document.createElement("p");
  text.className = "before";
  text.textContent = `페이지를 켜지 못했습니다. The page did not start. ${error}`;
  place.append(text);
});

// A browser remembers a failed import by its address.
let host;
const python = () => (host ??= import(`./python/host.js?${Date.now()}`).catch((error) => ((host = null), Promise.reject(error))));
window.servePython = ({ python: id, port }) => python().then(({ serve }) => serve(id, port)).catch(() => port?.postMessage("unloaded"));

Object.assign(window, { forgetWork, readWork, writeWork });
window.loadCourse = async (open) => JSON.stringify(await loadCourse(open));

// A page that came by plain HTTP from another machine has no clipboard, but may copy a selection.
window.copyText = async (text) => {
  if (navigator.clipboard) return navigator.clipboard.writeText(text).then(() => true, () => false);
  const focused = document.activeElement;
  const field = Object.assign(document.createElement("textarea"), { className: "unseen", value: text, readOnly: true });
  document.body.append(field);
  field.select();
  const hasCopied = document.execCommand("copy");
  field.remove();
  focused?.focus();
  return hasCopied;
};

let editor;
let retry = "";
window.loadEditor = () => (editor ??= import(`./editor/editor.js${retry}`).catch(() => ([editor, retry] = [null, `?${Date.now()}`])));

/** An empty entry of the cache, which says that it has everything. */
const ALL_KEPT = "all-kept";

/** The page reads the root's mark whenever it draws the button anew. */
function show(state) {
  document.documentElement.dataset.offline = state;
  document.querySelector(".keep-offline")?.setAttribute("data-state", state);
}
window.caches?.match(ALL_KEPT).then((mark) => mark && show("✓"), () => {});

addEventListener("click", async ({ target }) => {
  if (!target.matches?.(".keep-offline")) return;
  try {
    show("…");
    const open = Number(new URLSearchParams(location.search).get("lesson"));
    const lessons = numbersOf(await loadCourse(open, { seeksUnlisted: true })).map((number) => `lessons/${number}.json`);
    const cache = await caches.open("ottla");
    await cache.addAll(["engine-parts.js", "engine-parts_bg.wasm", "editor/editor.js", "editor/library.js", ...lessons]);
    await (await python()).download((part) => show(`${Math.min(99, Math.round(100 * part))} %`));
    await navigator.serviceWorker.ready;
    await cache.put(ALL_KEPT, new Response());
    show("✓");
  } catch {
    show("✕");
  }
});

// Next time it needs no network. That has time until everything runs. Browsers allow that to pages that came by HTTPS or from this machine.
setTimeout(() => navigator.serviceWorker?.register("offline.js").catch(() => {}), 3_000);
