// Every lesson is solved in the page by the lines of its solution, with three seconds of its clock
// between them: by the keyboard alone, or with TOUCH=1 by tapping them on a phone.
// With SHOTS=FOLDER each goal leaves screenshots, to be looked at: does one see what the title says?
//
//   node tests/browser/lessons.mjs [DIST] [NUMBER…]
import assert from "node:assert/strict";
import { DIST, HANGS, LAPTOP, LESSONS, PHONE, launch, open, reach, solutionOf } from "./page.mjs";
import { serve } from "./serve.mjs";

const { SHOTS, PAGE_LANG = "ko", THEME = "light" } = process.env;
const TOUCH = Boolean(process.env.TOUCH);
/** Virtual seconds that a line has time for, as natively. */
const LINE_S = 3;
/** The picture follows a new size after a moment. */
const DRAWN_MS = 600;

const keyboard = (page) => ({
  async answer() {
    await reach(page, page.locator(".answers button").first());
    await page.keyboard.press("Enter");
    await page.locator(".predict .go:focus").waitFor();
    await page.keyboard.press("Enter");
  },
  async enter(line, terminal) {
    const field = page.locator(".entry textarea").nth(terminal);
    if ((await field.count()) === 0) {
      await reach(page, page.locator(".terminals .more"));
      await page.keyboard.press("Enter");
    }
    await reach(page, field);
    if (line.startsWith("^")) return page.keyboard.press(`Control+${line[1].toLowerCase()}`);
    await page.keyboard.insertText(line);
    await page.keyboard.press("Enter");
  },
});

const finger = (page) => ({
  taps: 0,
  async answer() {
    await page.locator(".answers button").first().tap();
    await page.locator(".predict .go").tap();
  },
  async enter() {
    if (this.taps === 0) await page.locator(".reveal").tap();
    await page.locator(".solution .types").nth(this.taps++).tap();
    assert.ok(await page.locator(".steps").isVisible(), "a tapped command runs where the learner is");
  },
});

async function solve(browser, url, number) {
  const viewport = TOUCH ? PHONE : LAPTOP;
  const { page, complaints } = await open(browser, url, { lang: PAGE_LANG, theme: THEME, viewport, touch: TOUCH, query: `&lesson=${number}` });
  page.setDefaultTimeout(HANGS);
  await page.locator(".app:not(.awaited) .goals li").first().waitFor();
  const isSolved = async () => (await page.locator(".solved").count()) > 0;
  assert.ok(!(await isSolved()), `lesson ${number} begins solved`);
  const hand = TOUCH ? finger(page) : keyboard(page);

  // The clock hurries only while the learner waits, so a busy machine does not change the pace.
  const pass = async (seconds) => {
    const until = Number(await page.locator(".timeline input").inputValue()) + seconds * 1_000;
    const isAsked = () => page.evaluate(async (until) => {
      const [speed, clock] = [".speed input", ".timeline input"].map((one) => document.querySelector(one));
      const set = (value) => Object.assign(speed, { value }).dispatchEvent(new InputEvent("input", { bubbles: true }));
      set(9);
      while (clock.value < until && !document.querySelector(".predict, .broken")) await new Promise((done) => setTimeout(done, 20));
      set(-10);
      return Boolean(document.querySelector(".predict"));
    }, until);
    while (await isAsked()) {
      await hand.answer();
      await page.locator(".predict").waitFor({ state: "detached" });
    }
  };

  let shown = 0;
  const shoot = async () => {
    const reached = await page.locator(":is(.goals, .met) .done").count();
    if (!SHOTS || reached === shown) return;
    shown = reached;
    for (const size of new Set([PHONE, viewport])) {
      await page.setViewportSize(size);
      await page.waitForTimeout(DRAWN_MS);
      await page.screenshot({ path: `${SHOTS}/${number}-${reached}-${size.width}.png` });
    }
  };

  let terminal = 0;
  for (const line of solutionOf(number)) {
    if (await isSolved()) break;
    if (/^#\d$/.test(line)) terminal = Number(line.slice(1)) - 1;
    else if (/^\+\d+$/.test(line)) await pass(Number(line.slice(1)));
    else await hand.enter(line, terminal).then(() => pass(LINE_S));
    await shoot();
  }
  await page.locator(".solved").waitFor({ timeout: 30_000 }).catch(async () => {
    const screens = (await page.locator(".log").allInnerTexts()).join("\n---\n");
    throw new Error(`lesson ${number} is not solved: ${await page.locator(".goals").innerText()}\n${screens}`);
  });
  await shoot();
  assert.deepEqual(complaints, []);
  await page.context().close();
}

const wanted = process.argv.slice(3).map(Number);
const faults = [];
const server = await serve(DIST);
const browser = await launch();
try {
  // Two at a time: a lesson waits more than it works.
  const waiting = wanted.length > 0 ? wanted : [...LESSONS];
  const play = async () => {
    for (let number = waiting.shift(); number !== undefined; number = waiting.shift()) {
      const began = performance.now();
      const said = await solve(browser, server.url, number).then(() => "ok ", (error) => (faults.push(error), "no "));
      console.log(`${said} lesson ${number}  ${Math.round(performance.now() - began)} ms`);
    }
  };
  await Promise.all([play(), play()]);
  if (faults.length > 0) throw new AggregateError(faults, faults.join("\n\n"));
} finally {
  await browser.close();
  server.close();
}
