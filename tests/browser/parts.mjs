// @ts-check
// The engine with Connect and SQL comes when it is first needed, takes the session over, and is kept for later.
//
//   node tests/browser/parts.mjs [DIST]
import assert from "node:assert/strict";
import { until } from "./cluster.mjs";
import { BROKER, DIST, HANGS, LAPTOP, launch, log, open, produce, says, type } from "./page.mjs";
import { serve } from "./serve.mjs";

const COUNT = "ottla sql 'SELECT COUNT(*) * 21 AS answer FROM early'";
const ENGINE = "/engine-parts_bg.wasm";

let [requests, isServed] = [0, false];
const server = await serve(DIST, (path) => {
  requests += Number(path === ENGINE);
  if (path === ENGINE && !isServed) throw new Error("not there");
});
const browser = await launch();
try {
  const { page } = await open(browser, server.url, { lang: "en", viewport: LAPTOP, query: "&tab=connect" });
  page.setDefaultTimeout(HANGS);
  await type(page, `kafka-topics.sh --create --bootstrap-server ${BROKER} --topic early`);
  await says(page, "Created topic early.", HANGS);
  await produce(page, "early", ["a", "b"]);
  assert.equal(requests, 0, "neither the tab nor other commands load it");

  // Without it the first engine goes on.
  await type(page, "ksql");
  await says(page, "could not be loaded", HANGS);
  await type(page, "undo");
  await log(page).getByText("could not be loaded").waitFor({ state: "detached" });

  isServed = true;
  await type(page, COUNT);
  await says(page, /^\s+42$/, HANGS);
  await says(page, "Created topic early.");
  await type(page, `ottla sql 'SELECT ${"(1 + ".repeat(60)}1${")".repeat(60)}, ${"ABS(".repeat(300)}1${")".repeat(300)}'`);
  await says(page, "deep", HANGS);

  await type(page, `ottla sql "SELECT FORMAT_TIMESTAMP(FROM_UNIXTIME(0), 'HH:mm', 'Asia/Seoul')"`);
  await says(page, "09:00", HANGS);

  for (const name of ["Start a worker", "Add file connectors", "Add a worker"]) await page.getByRole("button", { name }).click();
  await page.getByRole("button", { name: "Kill worker :8084" }).click();
  await page.locator(".say").getByText("Worker :8083 has taken over").waitFor();

  // Once it has been loaded, it needs no network.
  await page.evaluate(() => navigator.serviceWorker.ready);
  await until("the cached engine", () => page.evaluate(() => caches.match("engine-parts_bg.wasm").then(Boolean)));
  server.close();
  await page.reload();
  await type(page, "ottla sql 'SELECT 6 * 7'");
  await says(page, /^\s+42$/, HANGS);
  console.log("ok  parts");
} finally {
  await browser.close();
  server.close();
}
