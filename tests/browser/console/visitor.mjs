// @ts-check
// A visitor of the console, and the checks that hold for each of its views.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { until } from "../cluster.mjs";
import { HANGS, LAPTOP, PHONE, ROOT, launch, reach, resolved } from "../page.mjs";

/** Playwright is installed outside of the sources, and so are its types. @typedef {any} Page */
/** @typedef {import("../cluster.mjs").Cluster} Cluster */
/** @typedef {Record<string, (visitor: Visitor, cluster: Cluster) => Promise<void>>} Tests */
/** @typedef {{username: string, password: string}} User */
/** @typedef {{lang?: string, theme?: string, viewport?: typeof LAPTOP, user?: User}} Settings */

const SHOTS = process.env.OTTLA_TEST_SHOTS ?? join(ROOT, ".tools/screenshots");
/** A failed call is logged by the browser itself; the tests look at what the page makes of it. */
const LOGGED_BY_BROWSER = /^Failed to load resource|^WebSocket connection/;
/** The API keys of Kafka's requests that change something. */
const CHANGING_KEYS = [0, 8, 19, 20, 21, 30, 31, 33, 37, 42, 43, 44, 45, 47, 49, 51, 91, 92];
/** Calls that only ask, although they are no GET. */
const ASKING_PATH = /\/(validate|query|query-stream)$|\/compatibility\//;
const ASKING_STATEMENT = /"ksql":"(SHOW|LIST|DESCRIBE|EXPLAIN|SET|SELECT)/i;

/**
 * Runs the tests whose names match OTTLA_TEST_ONLY, each in a page of its own.
 * @param {Cluster} cluster
 * @param {Tests} tests
 * @param {Settings} [settings]
 */
export async function visit(cluster, tests, settings = {}) {
  const browser = await launch();
  await mkdir(SHOTS, { recursive: true });
  const failed = [];
  try {
    for (const [name, test] of Object.entries(tests).filter(([name]) => new RegExp(process.env.OTTLA_TEST_ONLY ?? "").test(name))) {
      const visitor = await Visitor.enter(browser, cluster.url, settings);
      try {
        await test(visitor, cluster);
        await visitor.leave();
        console.log(`ok  ${name}`);
      } catch (error) {
        const path = join(SHOTS, `console-failed-${failed.push(name)}.png`);
        await browser.contexts().at(-1)?.pages()[0].screenshot({ path });
        console.log(`FAILED  ${name}: see ${path}\n`, error, visitor.complaints);
        await Promise.all(browser.contexts().map((/** @type {any} */ context) => context.close()));
      }
    }
  } finally {
    await browser.close();
  }
  assert.deepEqual(failed, []);
}

export class Visitor {
  /** Errors of the page, and requests that leave its host. @type {string[]} */
  complaints = [];
  /** Since the last `open`. */
  clicks = 0;
  /** The changing requests since the last `sent`. @type {string[]} */
  changes = [];

  /**
   * @param {Page} page
   * @param {string} url
   * @param {Settings} settings
   */
  constructor(page, url, settings) {
    this.page = page;
    this.url = url;
    this.settings = { lang: "en", theme: "light", ...settings };
    page.setDefaultTimeout(HANGS);
    page.on("pageerror", (/** @type {Error} */ error) => this.complaints.push(String(error)));
    page.on("console", (/** @type {any} */ message) => {
      if (message.type() === "error" && !LOGGED_BY_BROWSER.test(message.text())) this.complaints.push(message.text());
    });
    page.on("request", (/** @type {any} */ request) => {
      if (![url, "data:", "blob:"].some((own) => request.url().startsWith(own))) this.complaints.push(`leaves the host: ${request.url()}`);
      const asks = request.method() === "GET" || ASKING_PATH.test(request.url()) || ASKING_STATEMENT.test(request.postData() ?? "");
      if (!asks) this.changes.push(`${request.method()} ${request.url()}`);
    });
    page.on("websocket", (/** @type {any} */ socket) => socket.on("framesent", (/** @type {{payload: Buffer}} */ { payload }) => {
      if (CHANGING_KEYS.includes(payload.readInt16BE(0))) this.changes.push(`API key ${payload.readInt16BE(0)}`);
    }));
  }

  /**
   * @param {any} browser
   * @param {string} url
   * @param {Settings} settings
   */
  static async enter(browser, url, settings) {
    const context = await browser.newContext({ viewport: settings.viewport ?? LAPTOP, httpCredentials: settings.user, timezoneId: "Asia/Seoul" });
    return new Visitor(await context.newPage(), url, settings);
  }

  /**
   * Another visitor in the same browser, who has to `leave`.
   * @param {Settings} settings
   */
  other(settings) {
    return Visitor.enter(this.page.context().browser(), this.url, { ...this.settings, ...settings });
  }

  /** Fails if the page has sent a change that the test has not counted. */
  async leave() {
    await this.page.context().close();
    assert.deepEqual([...this.complaints, ...this.changes], []);
  }

  /**
   * Asserts how many changing requests the last action has sent.
   * @param {number} count
   */
  async sent(count) {
    await until(`${count} changing requests`, async () => this.changes.length >= count);
    const changes = this.changes.splice(0);
    assert.equal(changes.length, count, changes.join());
  }

  /**
   * @param {string} [path]
   * @param {Record<string, string>} [query]
   */
  async open(path = "", query = {}) {
    const { lang, theme } = this.settings;
    await this.page.goto(`${this.url}console/${path}?${new URLSearchParams({ lang, theme, ...query })}`);
    await this.page.locator("main").waitFor();
    this.clicks = 0;
  }

  /**
   * The same, and waits until the view has its data.
   * @param {string} path
   * @param {Record<string, string>} [query]
   */
  async openLoaded(path, query) {
    await this.open(path, query);
    await this.page.locator("main:has(h1):not(:has(.loading))").waitFor();
  }

  /**
   * A link or a button by its name; of a dialog while one is open.
   * @param {string | RegExp} name
   */
  control(name) {
    const place = this.page.locator("dialog[open], body:not(:has(dialog[open]))");
    return place.getByRole("link", { name, exact: true }).or(place.getByRole("button", { name, exact: true })).first();
  }

  /** @param {string | RegExp | {click: () => Promise<void>}} control A name, or a locator. */
  async click(control) {
    await (typeof control === "string" || control instanceof RegExp ? this.control(control) : control).click();
    this.clicks += 1;
  }

  /**
   * Clicks a dialog's button, and waits for the change to succeed.
   * @param {string} name
   * @param {number} [requests] the changing requests that it takes
   */
  async confirm(name, requests) {
    await this.click(name);
    await this.closed(requests);
  }

  async closed(requests = 1) {
    await this.page.locator("dialog").waitFor({ state: "detached" });
    await this.sent(requests);
  }

  /**
   * Goes to a control by Tab.
   * @param {any} locator
   */
  async reach(locator) {
    await locator.and(this.page.locator(":not(:disabled)")).waitFor();
    await reach(this.page, locator);
  }

  /** @param {string | RegExp} name */
  async press(name) {
    await this.reach(this.control(name));
    await this.page.keyboard.press("Enter");
  }

  /** From now on Yew pauses at every chance, and for long: its 16 ms are always over, and timers are late. */
  async keepBusy() {
    await this.page.evaluate(() => {
      const [now, later] = [Date.now, setTimeout];
      let spent = 0;
      Date.now = () => now() + (spent += 16);
      Object.assign(window, { setTimeout: (/** @type {() => void} */ run, ms = 0) => later(run, Math.max(ms, 100)) });
    });
  }

  /** Waits until Yew has drawn all that is due. On a busy machine it pauses between two components. */
  async drawn() {
    await this.page.evaluate(async () => {
      let before;
      while (before !== document.body.innerHTML) {
        before = document.body.innerHTML;
        // Yew's own timer has no delay, so it fires first.
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    });
  }

  /** The last command that the page shows. @returns {Promise<string>} */
  command() {
    return this.page.locator(".command pre").last().textContent();
  }

  /**
   * Pastes that command into a shell, as `admin`.
   * @param {Cluster} cluster
   */
  async runShown(cluster) {
    await cluster.shell(await this.command());
  }

  /** @param {string | RegExp} label */
  field(label) {
    return this.page.getByLabel(label, { exact: true }).last();
  }

  /** @param {string | RegExp} text */
  sees(text) {
    return this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  /**
   * The row of a table that holds all these texts.
   * @param {(string | RegExp)[]} texts
   */
  row(...texts) {
    return texts.reduce((rows, hasText) => rows.filter({ hasText }), this.page.locator("tbody tr:not(.gap)")).first();
  }

  /**
   * Takes pictures of the view as it is, on a phone and on a laptop, light and dark. Gives what axe
   * finds, and whether the page scrolls sideways.
   * @param {string} name
   */
  async inspect(name) {
    const { page, settings } = this;
    if (!(await page.evaluate("'axe' in window"))) await page.evaluate(readFileSync(resolved("axe-core"), "utf8"));
    const faults = [];
    const looks = [PHONE, LAPTOP].flatMap((viewport) => ["light", "dark"].map((theme) => ({ viewport, theme })));
    for (const { viewport, theme } of looks) {
      const place = `console-${name}-${viewport.width}-${settings.lang}-${theme}`;
      await page.setViewportSize(viewport);
      await page.evaluate((/** @type {string} */ theme) => (document.documentElement.dataset.theme = theme), theme);
      await page.screenshot({ path: join(SHOTS, `${place}.png`), animations: "disabled" });
      const { violations } = await page.evaluate("axe.run({ resultTypes: ['violations'] })");
      for (const { id, nodes } of violations) faults.push(`${place}: ${id}: ${nodes[0].html.slice(0, 160)}`);
      if (await page.evaluate("document.documentElement.scrollWidth > innerWidth")) faults.push(`${place}: it scrolls sideways`);
    }
    return faults;
  }
}
