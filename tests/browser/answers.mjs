// Every lesson is played natively, and its recording opened in the page: the same happens there, the solution solves it and the wrong answer does not.
//
//   node tests/browser/answers.mjs DIST FILE   (what `cargo xtask sim --lessons` prints)
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { LAPTOP, DIST, launch } from "./page.mjs";
import { serve } from "./serve.mjs";

const answers = readFileSync(process.argv[3], "utf8").trim().split("\n").map((line) => line.split(" "));
const server = await serve(DIST);
const browser = await launch();

/** What is large is drawn a moment after its clock. */
const DRAWN_MS = 1_500;

async function replay(page, [number, name, end, recording]) {
  const what = `lesson ${number}, ${name}`;
  // Another part behind the `#` alone would load nothing at once.
  await page.goto("about:blank");
  await page.goto(`${server.url}?lang=en&lesson=${number}#${recording}`);
  const isThere = (end) => Number(document.querySelector(".timeline input")?.value) >= end;
  await page.waitForFunction(isThere, Number(end), { timeout: 60_000 }).catch(() => assert.fail(`${what} does not come to its end`));
  await page.locator(".goals li, .solved").first().waitFor({ timeout: 60_000 });
  if (name === "solution") await page.locator(".solved").waitFor({ timeout: 30_000 }).catch(() => assert.fail(`${what} does not solve it`));
  else await page.waitForTimeout(DRAWN_MS);
  assert.equal(await page.locator(".solved").count(), name === "solution" ? 1 : 0, what);
  assert.equal(await page.locator(".transport .otherwise").count(), 0, `${what} leads to another world`);
}

try {
  const waiting = answers.slice();
  const play = async () => {
    const page = await browser.newPage({ viewport: LAPTOP });
    for (let answer = waiting.shift(); answer; answer = waiting.shift()) await replay(page, answer);
  };
  await Promise.all([play(), play()]);
  console.log(`ok  ${answers.length} answers`);
} finally {
  await browser.close();
  server.close();
}
