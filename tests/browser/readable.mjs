// @ts-check
// Every example of every lesson can be read whole at the prompt: on a low laptop among other terminals, and on a phone
// whose keyboard is open. With SHOTS=FOLDER each lesson leaves screenshots of its longest example.
//
//   node tests/browser/readable.mjs [DIST] [NUMBER…]
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { DIST, HANGS, LESSONS, ROOT, input, launch, open } from "./page.mjs";
import { serve } from "./serve.mjs";

const SCREENS = [{ width: 1366, height: 768 }, { width: 390, height: 430 }];
/** What a click on the first example selects, in the lessons where that is checked. @type {Record<number, string>} */
const SELECTED = { 4: "demo-group", 15: "delete", 100: "demo" };

/** Returns the pixels by which the field or its text is out of sight. @param {HTMLTextAreaElement} field */
function hiddenPixels(field) {
  const [own, terminal] = [field, field.closest(".terminal") ?? field].map((element) => element.getBoundingClientRect());
  const bottom = Math.min(terminal.bottom, innerHeight);
  return Math.max(field.scrollHeight - field.clientHeight, field.scrollWidth - field.clientWidth, own.bottom - bottom, terminal.top - own.top, own.right - terminal.right);
}

const wanted = process.argv.slice(3).map(Number);
const faults = [];
const [server, browser] = await Promise.all([serve(DIST), launch()]);
try {
  for (const number of wanted.length > 0 ? wanted : LESSONS) {
    const { page } = await open(browser, server.url, { lang: "ko", viewport: SCREENS[0], query: `&lesson=${number}` });
    page.setDefaultTimeout(HANGS);
    await page.addLocatorHandler(page.locator(".predict"), async () => {
      await page.locator(".answers button").first().click();
      await page.locator(".predict .go").click();
    });
    await page.locator(".app:not(.awaited) .goals li").first().waitFor();
    for (let shown = await page.locator(".terminal").count(); shown < 4; shown++) {
      await page.locator(".terminals .more").click();
      await page.locator(".terminal").nth(shown).waitFor();
    }
    if (number in SELECTED) {
      await page.locator(".examples .types").first().click();
      await page.locator(".terminal.active .enter").waitFor();
      const selected = await input(page).evaluate((/** @type {HTMLTextAreaElement} */ field) => field.value.slice(field.selectionStart, field.selectionEnd));
      assert.equal(selected, SELECTED[number]);
    }

    /** @type {{ command?: string, line?: string }[]} */
    const examples = JSON.parse(readFileSync(join(ROOT, `www/lessons/${number}.json`), "utf8")).examples;
    const texts = examples.map((example) => example.command ?? example.line ?? "").sort((a, b) => a.length - b.length);
    for (const viewport of SCREENS) {
      await page.setViewportSize(viewport);
      if (viewport.width < 820) await page.locator(".dock button").nth(2).click();
      for (const text of texts) {
        await input(page).fill(text);
        await page.waitForFunction((/** @type {string} */ text) => document.querySelector(".terminal.active .field")?.getAttribute("data-text") === text, text);
        const hidden = await input(page).evaluate(hiddenPixels);
        if (hidden > 1) faults.push(`lesson ${number} at ${viewport.width}: ${hidden} px of ${text}`);
      }
      if (process.env.SHOTS) await page.screenshot({ path: `${process.env.SHOTS}/readable-${number}-${viewport.width}.png` });
    }
    await page.context().close();
  }
} finally {
  await browser.close();
  server.close();
}
assert.deepEqual(faults, []);
console.log("ok  readable commands");
