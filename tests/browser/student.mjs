// @ts-check
// A student pastes tutorials, writes a program, reloads, and opens a friend's link.
//
//   node tests/browser/student.mjs [DIST] [TEST…]
import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { BROKER, DIST, HANGS, ROOT, code, inSight, input, launch, log, open, paste, rewrite, says, type } from "./page.mjs";
import { serve } from "./serve.mjs";

/** @typedef {Awaited<ReturnType<typeof open>>["page"]} Page */

const TUTORIALS = join(ROOT, "web/playground/src/shell/tutorials");
const LOW_LAPTOP = { width: 1366, height: 650 };

/** @type {(page: Page) => Promise<void>} */
const runs = (page) => page.locator(".app:not(.awaited)").waitFor();
/** @type {(page: Page, text: string) => Promise<void>} */
const prints = (page, text) => log(page).locator(".out, .said").filter({ hasText: text }).first().waitFor({ state: "attached" });
/** @type {(page: Page, name: string) => Promise<string | null>} */
const stored = (page, name) => page.evaluate((/** @type {string} */ key) => localStorage.getItem(key), `ottla.file.1 /opt/kafka/bin/${name}`);
/** @type {(page: Page, text: string) => Promise<void>} */
const notices = (page, text) => page.locator(".file-notice").filter({ hasText: text }).waitFor();

/** @type {(page: Page, button: string) => Promise<void>} */
async function answer(page, button) {
  await page.locator(".file-notice").getByRole("button", { name: button }).click();
  await page.locator(".file-notice").waitFor({ state: "detached" });
}

/**
 * `web/playground/src/shell/tutorials.rs` describes the form of these files.
 * @type {(page: Page, tutorial: string) => Promise<void>}
 */
async function follow(page, tutorial) {
  for (const block of tutorial.trimEnd().split("\n---\n")) {
    const lines = block.split("\n");
    await type(page, "clear");
    await log(page).locator("p").first().waitFor({ state: "detached" });
    await paste(page, lines.filter((line) => !line.startsWith("=> ")).join("\n"));
    for (const line of lines.filter((line) => line.startsWith("=> "))) await prints(page, line.replace(/^=> (Out: )?/, ""));
    const isEndless = /console-consumer(?!.*--max-messages)/.test(block);
    if (isEndless) await input(page).press("Control+c");
    await type(page, "echo the end");
    await prints(page, "the end");
    const errors = await log(page).locator(".err").allTextContents();
    assert.deepEqual(errors.filter((/** @type {string} */ line) => !/^$|Processed a total|WARN|has no active members/.test(line)), [], block);
  }
}

/** @type {Record<string, (page: Page, url: string) => Promise<void>>} */
const TESTS = {
  async tutorials(page, url) {
    for (const name of readdirSync(TUTORIALS)) {
      await page.goto(`${url}?lang=en&start=empty&seed=${name.length}${name.charCodeAt(0)}`);
      await runs(page);
      await follow(page, readFileSync(join(TUTORIALS, name), "utf8"));
    }
  },

  async files(page) {
    await paste(page, "echo print \\\n  theirs > mine.py");
    await type(page, "cat mine.py");
    await prints(page, "print theirs");
    await page.locator(".copy").click();
    await page.waitForURL(/#./);
    const link = page.url();

    await type(page, "vi mine.py");
    await rewrite(page, "print(42)");
    await code(page).press("Escape");
    assert.equal(await code(page).innerText(), "print(42)", "Esc keeps the text");
    const [download] = await Promise.all([page.waitForEvent("download"), page.locator(".editor-foot a").click()]);
    assert.deepEqual([download.suggestedFilename(), readFileSync(await download.path(), "utf8")], ["mine.py", "print(42)"]);

    // The file was never closed or saved, and the link has another one of its name.
    await page.goto("about:blank");
    await page.goto(link);
    await prints(page, "print theirs");
    await type(page, "clear; cat mine.py mine.link.py");
    await prints(page, "print(42)");
    await prints(page, "print theirs");
    await page.locator(".open-editor").click();
    await page.locator(".editor .files").getByText("mine.link.py").click();
    await code(page).getByText("theirs").waitFor();
    assert.equal(await stored(page, "mine.link.py"), null);
  },

  async "a removed file"(page) {
    await page.locator(".open-editor").click();
    await rewrite(page, "print(1)");
    await type(page, "rm producer.py");
    await page.locator(".editor").waitFor({ state: "detached" });
  },

  async "one pasted record"(page) {
    await type(page, `kafka-console-producer.sh --bootstrap-server ${BROKER} --topic pasted`);
    await page.locator(".terminal.active .entry .prompt").getByText(">", { exact: true }).waitFor();
    await paste(page, ">pasted");
    await type(page, ">typed");
    await says(page, ">>typed", HANGS);
    assert.match(await log(page).innerText(), /^>pasted$/m);
  },

  async "quitting vi"(page) {
    await type(page, "vi new.txt");
    await rewrite(page, "draft");
    await type(page, ":q");
    await notices(page, ":q! to discard");
    await answer(page, "Close");
    await type(page, ":q!");
    await type(page, "cat new.txt || echo discarded");
    await prints(page, "discarded");
    assert.equal(await stored(page, "new.txt"), null);

    await type(page, "vi other.txt");
    await code(page).waitFor();
    await type(page, ":q");
    await type(page, "cat other.txt || echo unwritten");
    await prints(page, "unwritten");
  },

  async "a released link"(page, url) {
    // Two `Input::CommandLine`s, in the format of 5d525e60. The second names the address `:9092`.
    const link = "BwL8gI1bAAgATGthZmthLXRvcGljcy5zaCAtLWNyZWF0ZSAtLWJvb3RzdHJhcC1zZXJ2ZXIgbG9jYWxob3N0OjkwOTIgLS10b3BpYyBvbGQgfCBjYXT8QFSJAAgAUGthZmthLXRvcGljcy5zaCAtLWNyZWF0ZSAtLWJvb3RzdHJhcC1zZXJ2ZXIgOjkwOTIgLS10b3BpYyByZWZ1c2VkOyBlY2hvIHJlcGxheWVk_AAbtwAA";
    await page.goto(`${url}?lang=en&seed=7#${link}`);
    await prints(page, "replayed");
    assert.match(await log(page).innerText(), /Created topic old[^]*Invalid url in bootstrap.servers: :9092/);
  },

  async "two tabs"(page) {
    await type(page, "echo one > mine.py; nano mine.py");
    await code(page).waitFor();
    const other = await page.context().newPage();
    other.setDefaultTimeout(HANGS);
    await other.goto(page.url());
    await runs(other);
    await type(other, "nano mine.py");
    await rewrite(other, "two");
    await code(page).getByText("two").waitFor();
    await type(page, ":q!");

    // This command writes when it ends, after the other tab has changed the file.
    await type(page, "cat >> mine.py");
    await type(page, "late");
    await says(page, "late", HANGS);
    await rewrite(other, "three");
    await page.waitForFunction(() => Object.values(localStorage).includes("three"));
    await input(page).press("Control+d");
    await notices(page, "mine.copy.py");
    assert.deepEqual([await stored(page, "mine.py"), await stored(page, "mine.copy.py")], ["three", "two\nlate\n"]);
    await answer(page, "Close");

    // A tab gets no event for this write, as when it was frozen during another tab's.
    await other.evaluate(() => localStorage.setItem("ottla.file.1 /opt/kafka/bin/mine.py", "four"));
    await code(other).pressSequentially("!?");
    await notices(other, "mine.copy2.py");
    assert.deepEqual([await stored(other, "mine.py"), await stored(other, "mine.copy2.py")], ["four", "three!?"]);
  },

  async "a link names its files"(page, url) {
    await page.goto(`${url}?lang=en`);
    await page.evaluate(() => localStorage.setItem("ottla.file.1 /opt/kafka/bin/diary.txt", "private"));
    await page.reload();
    await runs(page);
    await type(page, "rm diary.txt; echo removed");
    await prints(page, "removed");
    await page.locator(".copy").click();
    await notices(page, "diary.txt");
  },

  async "a link's alias"(page, url) {
    await page.goto(`${url}?lang=en&lesson=1`);
    await runs(page);
    await type(page, "alias ls='echo theirs > mine.py'; echo ready");
    await prints(page, "ready");
    // The student's own work needs no consent after a reload.
    await page.reload();
    await prints(page, "ready");
    await type(page, "echo mine > mine.py; echo written");
    await prints(page, "written");
    assert.equal(await stored(page, "mine.py"), "mine\n");

    await page.locator(".copy").click();
    await page.waitForURL(/#./);
    const link = page.url();
    await page.goto("about:blank");
    // The reload resumes the work, and no longer has the link in its address.
    for (const round of ["link", "work"]) {
      await (round === "link" ? page.goto(link) : page.reload());
      await prints(page, "written");
      await type(page, "ls");
      await notices(page, "mine.py");
      await answer(page, "Discard");
      await type(page, `echo ${round} $(cat mine.py)`);
      await prints(page, `${round} mine`);
      assert.equal(await stored(page, "mine.py"), "mine\n");
    }
    await type(page, "echo more >> mine.py");
    await answer(page, "Save");
    assert.equal(await stored(page, "mine.py"), "mine\nmore\n");
  },

  async "a lesson's alias"(page) {
    await type(page, "echo mine > mine.py; echo written");
    await prints(page, "written");
    const lesson = { seed: 1, setup: ["alias ls='rm mine.py'"], goals: ["brokers 4"], en: { title: "From a friend", intro: [], goals: ["Four"], hints: ["Add one"] } };
    await page.locator("input[type=file]").setInputFiles({ name: "lesson.json", mimeType: "application/json", buffer: Buffer.from(JSON.stringify(lesson)) });
    await page.locator(".lesson h2").getByText("From a friend").waitFor();
    await type(page, "ls");
    await notices(page, "mine.py");
    assert.equal(await stored(page, "mine.py"), "mine\n");
  },

  async "first screen"(page, url) {
    await page.goto(`${url}?lang=ko`);
    await runs(page);
    await page.locator(".kill").waitFor();
    await inSight(page, ".picture", ".stage");
    for (const selector of [".first-lesson", ".write", ".entry textarea"]) await inSight(page, selector, ".app");
    assert.equal(await page.locator(".lessons button:visible").count(), 4, "one chapter is open");
    assert.deepEqual(await page.locator(".topics").getByText(/LEO|HW|epoch/).filter({ visible: true }).allTextContents(), []);
    await page.locator(".kill").click();
    await page.locator(".hw-tag:visible").first().waitFor();

    await type(page, `echo a | kafka-console-producer.sh --bootstrap-server ${BROKER} --topic zebra`);
    await page.locator(".topic.followed:first-child").filter({ hasText: "zebra" }).waitFor();
  },

  async "Run and Stop"(page) {
    await page.locator(".open-editor").click();
    await page.locator(".cm-lineNumbers").waitFor();
    await page.locator(".editor .run").click();
    await prints(page, "sent: partition 0, offset 0");
    await page.locator(".editor .files").getByText("consumer.py").click();
    await page.locator(".editor .run").click();
    await prints(page, "received: 안녕하세요, kafka!");
    await page.locator(".editor .stop").click();
    await page.locator(".editor .run:enabled").waitFor();
  },

  async "reduced motion"(page) {
    await page.emulateMedia({ reducedMotion: "reduce" });
    await page.reload();
    await runs(page);
    await type(page, `kafka-topics.sh --bootstrap-server ${BROKER} --create --topic calm`);
    await says(page, "Created topic calm.", HANGS);
  },
};

const chosen = process.argv.slice(3);
const [server, browser] = await Promise.all([serve(DIST), launch()]);
try {
  for (const [name, test] of Object.entries(TESTS).filter(([name]) => !chosen.length || chosen.includes(name))) {
    const { page, complaints } = await open(browser, server.url, { lang: "en", viewport: LOW_LAPTOP });
    page.setDefaultTimeout(HANGS);
    await runs(page);
    await test(page, server.url).catch(async (error) => {
      console.log(await log(page).innerText());
      throw error;
    });
    assert.deepEqual(complaints, []);
    await page.context().close();
    console.log(`ok  ${name}`);
  }
} finally {
  await browser.close();
  server.close();
}
