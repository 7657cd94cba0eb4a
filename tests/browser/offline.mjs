// A page that was there once needs no network: it is loaded again without one, from any folder of a host.
//
//   node tests/browser/offline.mjs [DIST]
import assert from "node:assert/strict";
import { mkdtemp, readdir, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BROKER, DIST, LAPTOP, code, launch, open, openLesson, says, type } from "./page.mjs";
import { serve } from "./serve.mjs";

/** Files that are not the playground's, or are kept only once they have been needed. */
const ELSEWHERE = /^((console|docs|editor|python)\/.*|engine-parts.*|offline\.js|preview\.png|fonts\/OFL\.txt|.*\.br)$/;

const host = await mkdtemp(join(tmpdir(), "ottla-"));
await symlink(DIST, join(host, "kafka"));
/** What the host answers instead of its files. */
let fault;
const server = await serve(host, () => fault);
const browser = await launch();
try {
  const { page } = await open(browser, `${server.url}kafka/`, { lang: "en", viewport: LAPTOP });
  const kept = await page.evaluate(async () => {
    await navigator.serviceWorker.ready;
    const requests = await (await caches.open("ottla")).keys();
    return requests.map((request) => request.url.slice(new URL("./", location).href.length) || "index.html");
  });
  const files = (await readdir(DIST, { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath ?? entry.path, entry.name).slice(DIST.length + 1));
  assert.deepEqual(kept.sort(), files.filter((name) => !ELSEWHERE.test(name)).sort());

  await page.locator(".keep-offline").click();
  await page.locator('.keep-offline[data-state="✓"]').waitFor();
  const session = await page.context().newCDPSession(page);
  await session.send("ServiceWorker.enable");
  for (fault of [502, new Promise(() => {})]) {
    // A new worker has not yet found the host to be down.
    await session.send("ServiceWorker.stopAllWorkers");
    await page.reload();
    await page.locator('.app:not(.awaited) .keep-offline[data-state="✓"]').waitFor({ timeout: 60_000 });
  }
  server.close();
  await session.send("ServiceWorker.stopAllWorkers");
  await page.reload();
  await page.locator(".entry textarea:enabled").first().waitFor({ timeout: 60_000 });
  await type(page, `kafka-topics.sh --create --bootstrap-server ${BROKER} --topic exam-topic`);
  await says(page, "Created topic exam-topic.");
  await type(page, "python -c 'print(6 * 7)'");
  await says(page, /^42$/, 120_000);
  await openLesson(page, 5);
  await page.locator(".goals li").first().waitFor({ timeout: 20_000 });
  await page.locator(".open-editor").click();
  await code(page).waitFor();
  console.log("ok  offline");
} finally {
  await browser.close();
  server.close();
  await rm(host, { recursive: true });
}
