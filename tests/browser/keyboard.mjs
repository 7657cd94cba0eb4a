// A lesson with the keyboard alone: Tab goes to what is wanted, Enter presses it.
//
//   node tests/browser/keyboard.mjs [DIST]
import assert from "node:assert/strict";
import { DIST, LAPTOP, launch, open, reach, solutionOf } from "./page.mjs";
import { serve } from "./serve.mjs";

const LESSON = 4;

const server = await serve(DIST);
const browser = await launch();
try {
  const { page, complaints } = await open(browser, server.url, { lang: "ko", viewport: LAPTOP });
  const solution = solutionOf(LESSON);
  const press = async (wanted) => {
    await reach(page, wanted);
    await page.keyboard.press("Enter");
  };
  const reached = (goals) => page.locator(".goals .done").nth(goals - 1).waitFor({ timeout: 30_000 });
  const consume = async () => {
    await page.keyboard.type(solution[0]);
    await page.keyboard.press("Enter");
  };
  const another = async (terminal) => {
    await press(page.locator(".terminals .more"));
    // Whoever opens a terminal types in it next.
    await page.waitForFunction((terminal) => document.activeElement === document.querySelectorAll(".entry textarea")[terminal - 1], terminal);
    await consume();
  };

  const lesson = page.locator(".lessons button").nth(LESSON);
  await press(lesson.locator("xpath=../summary"));
  await press(lesson);
  await page.locator(".goals li").first().waitFor();
  await reach(page, page.locator(".speed input"));
  for (let tenths = 0; tenths < 7; tenths++) await page.keyboard.press("ArrowRight");
  await reach(page, page.locator(".entry textarea"));
  await consume();
  await reached(1);
  await another(2);
  await another(3);
  await reached(2);
  // What will happen? The clock waits for an answer.
  await press(page.locator(".predict button").nth(1));
  await press(page.locator(".predict .go"));
  await another(4);
  await page.locator(".solved").waitFor({ timeout: 30_000 });
  assert.deepEqual(complaints, []);
  console.log(`ok  lesson ${LESSON} without a mouse`);
} finally {
  await browser.close();
  server.close();
}
