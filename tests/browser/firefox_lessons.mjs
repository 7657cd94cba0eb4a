// Every lesson is solved in Firefox. No driver leads it: a script in the page sends the keys.
//
//   node tests/browser/firefox_lessons.mjs [DIST] [NUMBER…]
import assert from "node:assert/strict";
import { inFirefox } from "./gecko.mjs";
import { LESSONS } from "./page.mjs";

/** Runs in the page, once for each lesson. */
async function play(tell, numbers) {
  const find = (selector, at = 0) => document.querySelectorAll(selector)[at];
  const until = async (holds) => {
    while (!holds()) {
      (find(".predict .go") ?? find(".answers button"))?.click();
      await new Promise((done) => setTimeout(done, 20));
    }
  };
  const pass = (ms) => {
    const end = Number(find(".timeline input").value) + ms;
    return until(() => find(".timeline input").value >= end || find(".solved"));
  };
  const fill = (field, value) => Object.assign(field, { value }).dispatchEvent(new InputEvent("input", { bubbles: true }));
  const number = Number(new URLSearchParams(location.search).get("lesson"));
  const { solution } = await (await fetch(`lessons/${number}.json`)).json();
  await until(() => find(".app:not(.awaited) .goals"));
  fill(find(".speed input"), 7);

  let terminal = 0;
  const field = () => find(".entry textarea", terminal);
  const press = (key, ctrlKey) => field().dispatchEvent(new KeyboardEvent("keydown", { key, ctrlKey, bubbles: true }));
  for (const line of solution.flat()) {
    const [sign, rest] = [line[0], line.slice(1)];
    if (sign === "#") {
      terminal = rest - 1;
      if (!field()) find(".more").click();
      await until(field);
      continue;
    }
    if (sign === "^") press(rest, true);
    else if (sign !== "+") fill(field(), line), press("Enter");
    // The picture lags on a busy machine. Counting from an old one would cut the pause short.
    for (let pictures = 0; pictures < 2; pictures++) await pass(1);
    await pass((sign === "+" ? rest : 3) * 1_000);
  }
  await until(() => find(".solved"));
  const next = numbers[numbers.indexOf(number) + 1];
  if (next) location.search = `?lesson=${next}`;
  else tell(`solved ${document.querySelectorAll(".lessons .done").length}`);
}

const numbers = process.argv.length > 3 ? process.argv.slice(3).map(Number) : LESSONS;
assert.equal(await inFirefox(`?lesson=${numbers[0]}`, play, numbers), `solved ${numbers.length}`);
console.log(`ok  ${numbers.length} lessons in Firefox`);
