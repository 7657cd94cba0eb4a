// What every test of the page begins with: a browser, a page, and its terminals.
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

export const ROOT = resolve(dirname(fileURLToPath(import.meta.url)), "../..");
export const DIST = resolve(process.argv[2] ?? join(ROOT, "dist"));

/** Chromium has no sandbox for root, and wants to be told so. */
export const ROOT_ONLY = process.getuid?.() === 0 ? ["--no-sandbox"] : [];

/** No test needs another machine, so a stray request fails. */
const LOOPBACK_ONLY = ["--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.*, EXCLUDE ::1"];

/** The browser that CHROMIUM names, or else one on the PATH. */
export function chromiumPath() {
  const folders = (process.env.PATH ?? "").split(delimiter);
  const paths = ["chromium", "chromium-browser", "google-chrome"].flatMap((name) => folders.map((folder) => join(folder, name)));
  return process.env.CHROMIUM ?? paths.find(existsSync) ?? assert.fail("chromium is not on the PATH: install it, or name it in CHROMIUM");
}

export function launch() {
  return playwright().chromium.launch({
    executablePath: chromiumPath(),
    args: ["--disable-gpu", "--disable-dev-shm-usage", ...LOOPBACK_ONLY, ...ROOT_ONLY],
  });
}

const playwright = () => createRequire(resolved("playwright-core"))("playwright-core");

/** Where a package's main file is. */
export function resolved(name) {
  const places = [join(ROOT, ".tools/node/"), join(ROOT, ".tools/"), `${process.env.NODE_PATH ?? ROOT}/../`];
  for (const place of places) {
    try {
      return createRequire(place).resolve(name);
    } catch {
      // The next place.
    }
  }
  throw new Error(`${name} is not installed: \`npm install ${name}\` in .tools`);
}

export const BROKER = "localhost:9092";
export const LAPTOP = { width: 1440, height: 900 };
export const PHONE = { width: 390, height: 844 };

/** Only a hang reaches it: the page may be compiled without optimisation. */
export const HANGS = Number(process.env.OTTLA_TEST_PATIENCE_MS ?? 300_000);
/** No learner presses Tab more often. */
const TABS_MAX = 80;

/** The numbers of the lessons, in the order of the list. */
export const LESSONS = JSON.parse(readFileSync(join(ROOT, "www/lessons/index.json"), "utf8")).chapters.flatMap((chapter) => chapter.lessons.map((lesson) => lesson.number));
export const solutionOf = (number) => JSON.parse(readFileSync(join(ROOT, `www/lessons/${number}.json`), "utf8")).solution.flat();

/** Moves the focus with Tab or Shift Tab; it has to be visible on the way. */
export async function reach(page, wanted) {
  const passed = [];
  while (passed.length < TABS_MAX) {
    const [isSeen, position, name] = await wanted.evaluate((wanted) => {
      const focused = document.activeElement;
      const { width, height } = focused.getBoundingClientRect();
      return [width * height > 0, focused.compareDocumentPosition(wanted), [focused.localName, ...focused.classList].join(".")];
    });
    passed.push(name);
    assert.ok(isSeen, "the focus can be seen");
    if (position === 0) return;
    const PRECEDING = 2;
    await page.keyboard.press(position & PRECEDING ? "Shift+Tab" : "Tab");
  }
  throw new Error(`${wanted} is more than ${TABS_MAX} presses away: ${passed.join(" ")}`);
}

/** An element lies wholly inside the part of another one that can be seen. */
export async function inSight(page, selector, around) {
  const [inner, outer] = await Promise.all([selector, around].map((one) => page.locator(one).last().boundingBox()));
  const beyond = Math.max(outer.y - inner.y, inner.y + inner.height - outer.y - outer.height);
  assert.ok(beyond <= 1, `${selector} is ${beyond} px out of ${around}`);
}

export const input = (page) => page.locator(".terminal.active .entry textarea");
export const log = (page) => page.locator(".terminal.active .log");

export async function type(page, line) {
  await input(page).fill(line);
  await input(page).press("Enter");
}

/** Pastes a text at the prompt through the clipboard, and presses Enter. */
export async function paste(page, text) {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await input(page).focus();
  await page.evaluate((text) => navigator.clipboard.writeText(text), text);
  await page.keyboard.press("Control+v");
  await page.keyboard.press("Enter");
}

/** The editor's text, once its library has loaded. */
export const code = (page) => page.locator(".editor .cm-content");

/**
 * Replaces the text in the editor. It is deleted first, since Chromium would try to give the new
 * text the colour of the old one, and log that the policy of the page forbids it.
 */
export async function rewrite(page, text) {
  await code(page).press("Control+a");
  await code(page).press("Delete");
  await page.keyboard.insertText(text);
}

/** Opens a lesson from the list, by its place behind the first steps. Its chapter is unfolded first. */
export async function openLesson(page, at) {
  const button = page.locator(".lessons button").nth(at + 1);
  await button.evaluate((button) => (button.closest("details").open = true));
  await button.click();
}

/** Waits for a text in the active terminal. */
export async function says(page, text, timeout = 20_000) {
  await log(page).getByText(text).first().waitFor({ state: "attached", timeout });
}

/** Writes lines with a console producer, which ends then. */
export async function produce(page, topic, lines) {
  await type(page, `kafka-console-producer.sh --bootstrap-server ${BROKER} --topic ${topic}`);
  await page.locator(".terminal.active .running").filter({ hasText: "kafka-console-producer" }).waitFor();
  for (const line of lines) await type(page, line);
  await input(page).press("Control+d");
  await page.locator(".terminal.active .running:empty").waitFor({ state: "attached" });
}

/**
 * One page with an empty cluster, unless another start is named, and everything that it says went
 * wrong.
 */
export async function open(browser, url, { lang, viewport, theme = "light", touch = false, start = "empty", query = "" }) {
  const context = await browser.newContext({ viewport, hasTouch: touch });
  const page = await context.newPage();
  const complaints = [];
  page.on("pageerror", (error) => complaints.push(String(error)));
  page.on("console", (message) => message.type() === "error" && complaints.push(message.text()));
  page.on("request", (request) => request.url().startsWith(url) || /^(data|blob):/.test(request.url()) || complaints.push(`leaves the host: ${request.url()}`));
  await page.goto(`${url}?lang=${lang}&theme=${theme}&seed=7&start=${start}${query}`);
  await page.locator(".entry textarea").first().waitFor({ timeout: HANGS });
  return { page, complaints };
}
