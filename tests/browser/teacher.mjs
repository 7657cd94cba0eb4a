// What somebody needs who teaches: a lesson of one's own, worlds in which something goes on, a projector, and progress that moves to another machine.
//
//   node tests/browser/teacher.mjs [DIST] [SCREENSHOTS]
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import { BROKER, DIST, LAPTOP, ROOT, launch, open, says, type } from "./page.mjs";
import { serve } from "./serve.mjs";

const SHOTS = resolve(process.argv[3] ?? join(ROOT, ".tools/screenshots"));
const TITLE = "우리 반의 토픽";
const LESSON = {
  seed: 5,
  goals: ["partitions our-topic 2"],
  ko: { title: TITLE, intro: ["토픽을 만듭니다."], goals: ["파티션이 둘입니다"], hints: ["`--partitions 2`"] },
};

const file = (content) => ({ name: "mine.json", mimeType: "application/json", buffer: Buffer.from(typeof content === "string" ? content : JSON.stringify(content)) });

async function teaches(browser, url) {
  const { page, complaints } = await open(browser, url, { lang: "ko", viewport: LAPTOP });
  const choose = (content) => page.locator('.steps input[type="file"]').setInputFiles(file(content));
  const title = (page) => page.locator(".steps h2").filter({ hasText: TITLE });
  await choose({ solved: [3, 7] });
  await page.locator(".lessons .done").nth(1).waitFor({ state: "attached" });
  assert.deepEqual(await page.locator(".lessons .done i").allTextContents(), ["3", "7"]);

  // A slip in the file is named, and what runs goes on.
  await type(page, `kafka-topics.sh --create --bootstrap-server ${BROKER} --topic mine`);
  await says(page, "Created topic mine.");
  await choose({ ...LESSON, goals: [] });
  await page.getByRole("alert").filter({ hasText: "goals: there is none" }).waitFor();
  await choose('{\n  "seed": 5,\n}');
  await page.getByRole("alert").filter({ hasText: "3번째 줄 1번째 글자" }).waitFor();
  await page.locator(".topic").filter({ hasText: "mine" }).waitFor();

  await choose(LESSON);
  await title(page).waitFor();
  await page.locator(".back").click();
  await title(page).waitFor({ state: "detached" });
  await choose(LESSON);
  await title(page).waitFor();
  const other = await page.context().newPage();
  await other.goto(page.url());
  await title(other).waitFor({ timeout: 60_000 });
  await other.locator(".goals .next-goal").waitFor();
  await other.close();

  await page.locator(".back").click();
  await page.locator(".setups button").first().click();
  await page.locator(".wire .group").filter({ hasText: "order-group" }).waitFor({ timeout: 20_000 });
  // Its programs run in terminals that are put away until somebody wants them.
  assert.equal(await page.locator(".terminal").count(), 1);
  await page.locator(".away button").first().click();
  await page.waitForFunction(() => document.querySelectorAll(".terminal").length === 2);
  assert.deepEqual(complaints, []);
  await page.context().close();
}

/**
 * A link that an earlier release made, with a lesson in its address: both are there, and the lesson
 * is solved as it was.
 */
async function remembers(browser, url) {
  const [link] = readFileSync(join(ROOT, "web/playground/src/session/released.txt"), "utf8").split("\n");
  const lesson = readFileSync(join(ROOT, "www/lessons/1.json")).toString("base64url");
  const page = await browser.newPage({ viewport: LAPTOP });
  await page.goto(`${url}?lang=ko&theme=light&seed=1#${link.split(" ")[1]}~${lesson}`);
  await page.locator(".solved").waitFor({ timeout: 60_000 });
  assert.equal(await page.locator(".met .done").count(), 3);
  await page.goto(`${url}?lang=en#${link.split(" ")[1].slice(0, 40)}`);
  await page.getByRole("alert").filter({ hasText: "The link is truncated" }).waitFor();
  await page.close();
}

/** The second hints solve a lesson; its end has a link that plays the solution, and leads on. */
async function shares(browser, url) {
  const { page, complaints } = await open(browser, url, { lang: "en", viewport: LAPTOP, query: "&lesson=8" });
  for (const goal of [0, 1]) {
    await page.locator(".goals .done").nth(goal).waitFor();
    for (const hint of [0, 1]) await page.locator(".hint-head").nth(hint).click();
    await page.locator(".hints .go").click();
  }
  await page.locator(".solved .par").filter({ hasText: "commands: 2 (par 2)" }).waitFor();
  await page.locator(".solved .share").click();
  await page.waitForFunction(() => location.hash.length > 20);
  const other = await browser.newPage({ viewport: LAPTOP });
  await other.goto(page.url());
  await other.locator(".tempo").filter({ hasText: "replaying" }).waitFor();
  await other.locator(".solved").waitFor();
  assert.equal(await other.locator(".lessons .done").count(), 0, "watching solves nothing");
  await other.close();
  await page.locator(".rerun").click();
  await page.locator(".tempo").waitFor();
  await page.locator(".solved .go").click();
  await page.locator(".lesson h2").filter({ hasText: "9. acks" }).waitFor();
  assert.deepEqual(complaints, []);
  await page.context().close();
}

async function presents(browser, url, viewport) {
  const { page, complaints } = await open(browser, url, { lang: "ko", viewport, query: "&present&lesson=8" });
  await page.locator(".goals li").first().waitFor();
  await page.locator(".topic:not(.internal) .row").first().waitFor();
  const isPaused = (is) => page.locator(".clock small").waitFor({ state: is ? "visible" : "detached" });
  await page.keyboard.press(" ");
  await isPaused(true);
  // The picture is what it is for: a whole partition can be seen.
  const isSeen = await page.locator(".topic:not(.internal) .partition").first().evaluate((partition) => {
    const [stage, own] = [document.querySelector(".stage"), partition].map((one) => one.getBoundingClientRect());
    return own.top >= stage.top && own.bottom <= stage.bottom;
  });
  await page.screenshot({ path: join(SHOTS, `present-${viewport.width}-ko.png`) });
  assert.ok(isSeen, `no partition is in sight at ${viewport.width}x${viewport.height}`);
  await page.keyboard.press(" ");
  await isPaused(false);
  await page.locator(".choose").selectOption("9");
  await page.locator(".goals li").filter({ hasText: "fast-topic" }).first().waitFor();
  assert.deepEqual(complaints, []);
  await page.context().close();
}

await mkdir(SHOTS, { recursive: true });
const server = await serve(DIST);
const browser = await launch();
try {
  await teaches(browser, server.url);
  await remembers(browser, server.url);
  await shares(browser, server.url);
  await presents(browser, server.url, { width: 1280, height: 720 });
  await presents(browser, server.url, { width: 1920, height: 1080 });
  console.log("ok  a teacher");
} finally {
  await browser.close();
  server.close();
}
