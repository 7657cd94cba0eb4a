// Keeps the page for when the network or the host fails. What the network has comes first: nobody is left with an old page.
const CACHE = "ottla";
/** A host that takes longer for a file of which there is a copy counts as down. */
const PATIENCE_MS = 3_000;
/** For so long after that the copies serve at once, since the page loads its files one after another. */
const DOWN_MS = 30_000;
let downUntil = 0;
const fonts = ["fonts/ottla-sans.woff2", "fonts/ottla-more.woff2", "fonts/ottla-lessons.woff2"];
const programs = ["page.js", "page_bg.wasm", "boot.js", "course.js", "work.js", "engine.js", "engine_bg.wasm", "engine-worker.js"];
const styles = ["tokens.css", "page.css", "drawing.css", "panels.css", "streams.css", "parts.css", "screens.css"];
const own = ["./", ...programs, ...styles, "icon.svg", ...fonts, "lessons/index.json", "class.html", "class.js", "class.css"];

// The engine with Connect and SQL is kept once it has been needed, and so are Python and the editor.
const parts = ["engine-parts.js", "engine-parts_bg.wasm"];

const addresses = new Set([...own, ...parts].map((name) => new URL(name, self.registration.scope).href));

self.addEventListener("install", (event) => {
  event.waitUntil(keep());
});

async function keep() {
  // Most of it has just been loaded: the browser still has that.
  const request = (name) => new Request(name, { cache: "force-cache" });
  const cache = await caches.open(CACHE);
  await cache.addAll(own.map(request));
  // A slip in a teacher's index costs only the lessons concerned.
  const index = await (await cache.match("lessons/index.json")).json().catch(() => ({}));
  const lessons = [index.chapters].flat().flatMap((chapter) => chapter?.lessons ?? []);
  await Promise.allSettled(lessons.map((lesson) => cache.add(request(`lessons/${lesson?.number ?? lesson}.json`))));
}

self.addEventListener("activate", (event) => event.waitUntil(self.clients.claim()));

self.addEventListener("fetch", (event) => {
  // What the visitor has set is in the page's address, and makes no other page of it.
  const address = event.request.url.replace(/[?#].*/, "");
  const isOwn = addresses.has(address) || /^(python|lessons|editor)\//.test(address.replace(self.registration.scope, ""));
  if (event.request.method === "GET" && isOwn) event.respondWith(answer(event, address));
});

async function answer(event, address) {
  const cache = await caches.open(CACHE);
  const kept = await cache.match(address);
  if (kept && Date.now() < downUntil) return kept;

  const fetched = fetch(event.request).then((response) => {
    if (response.ok) event.waitUntil(cache.put(address, response.clone()));
    return response;
  });
  if (!kept) return fetched;

  const silence = new Promise((resolve) => setTimeout(resolve, PATIENCE_MS));
  const response = await Promise.race([fetched.catch(() => {}), silence]);
  if (response && response.status < 500 && response.status !== 429) return response;
  downUntil = Date.now() + DOWN_MS;
  return kept;
}
