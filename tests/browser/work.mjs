// @ts-check
// A student's work outlasts reloads, other lessons and other tabs, and the page says when it cannot.
//
//   node tests/browser/work.mjs [DIST] [TEST…]
//
// OTTLA_TEST_SEED chooses the steps of the test `mixed`.
import assert from "node:assert/strict";
import { until } from "./cluster.mjs";
import { BROKER, DIST, HANGS, LAPTOP, code, input, launch, log, open, openLesson, rewrite, type } from "./page.mjs";
import { serve } from "./serve.mjs";

/** @typedef {Awaited<ReturnType<typeof open>>["page"]} Page */

const MIXED_STEPS = 24;

/** @type {(page: Page) => Promise<void>} */
const runs = (page) => page.locator(".app:not(.awaited, :has(.tempo))").waitFor();
/** @type {(page: Page, text: string) => Promise<void>} */
const prints = (page, text) => log(page).locator(".out").getByText(text, { exact: true }).first().waitFor({ state: "attached" });
/** @type {(page: Page, word: string) => Promise<void>} */
const echo = (page, word) => type(page, `echo ${word}`).then(() => prints(page, word));
/** @type {(page: Page, text: string) => Promise<void>} */
const notices = (page, text) => page.locator(".file-notice").filter({ hasText: text }).waitFor();
/** @type {(page: Page, count: number) => Promise<unknown>} */
const hasBranches = (page, count) => until(`${count} branches`, async () => (await page.locator(".branch").count()) === count);
/** @type {(page: Page) => Promise<string>} */
const solvedMarks = (page) => page.evaluate("localStorage['ottla.solved'] ?? ''");

/** @type {(page: Page, url: string) => Promise<Page>} */
async function secondTab(page, url) {
  const other = await page.context().newPage();
  other.setDefaultTimeout(HANGS);
  await other.goto(url);
  await runs(other);
  return other;
}

/** Goes back to before the last command, and types there. @type {(page: Page, word: string) => Promise<void>} */
async function branch(page, word) {
  const now = () => page.locator(".timeline input").inputValue().then(Number);
  const before = await now();
  await until("a later instant", async () => (await now()) > before + 200);
  await echo(page, `left-${word}`);
  await page.locator(".transport .play").click();
  await page.locator(".paused").waitFor();
  await page.locator(".timeline input").fill(String(before + 100));
  await log(page).getByText(`left-${word}`).first().waitFor({ state: "detached" });
  await echo(page, word);
  await page.locator(".transport .play").click();
}

/** @type {(page: Page) => Promise<void>} */
async function solveFirstSteps(page) {
  await page.locator(".goals li").first().waitFor();
  await type(page, `echo a | kafka-console-producer.sh --bootstrap-server ${BROKER} --topic my-topic`);
  await type(page, `kafka-console-consumer.sh --bootstrap-server ${BROKER} --topic my-topic --from-beginning --max-messages 1`);
  await page.locator(".solved").waitFor();
}

/** @type {Record<string, (page: Page, url: string) => Promise<void>>} */
const TESTS = {
  async lessons(page) {
    await echo(page, "in-the-scenario");
    await openLesson(page, 0);
    await page.locator(".goals li").first().waitFor();
    await echo(page, "in-the-lesson");
    await page.goBack();
    await prints(page, "in-the-scenario");
    await page.goForward();
    await prints(page, "in-the-lesson");

    await page.getByRole("button", { name: "Start over" }).click();
    await log(page).getByText("in-the-lesson").first().waitFor({ state: "detached" });
    await page.reload();
    await page.locator(".goals li").first().waitFor();
    await echo(page, "anew");
    assert.doesNotMatch(await log(page).innerText(), /in-the-lesson/);
  },

  async branches(page) {
    for (const word of ["b1", "b2", "b3", "b4", "b5"]) await branch(page, word);
    await page.reload();
    await prints(page, "b5");
    await runs(page);
    await hasBranches(page, 5);
    await page.locator(".branch").first().click();
    await prints(page, "left-b1");
  },

  async "another page between"(page, url) {
    await echo(page, "mine");
    const address = page.url();
    for (const other of [`${url}?attach`, url]) {
      await page.goto(other);
      await page.locator(".app").waitFor();
    }
    await runs(page);
    await page.goto(address);
    await prints(page, "mine");
  },

  async "two tabs"(page, url) {
    await echo(page, "shared");
    const other = await secondTab(page, page.url());
    await prints(other, "shared");
    await echo(other, "second");
    await echo(page, "first");
    await other.close({ runBeforeUnload: true });
    await page.reload();
    await prints(page, "first");
    await runs(page);
    await page.locator(".branch").click();
    await prints(page, "second");

    const learner = await secondTab(page, `${url}?lang=en&lesson=100`);
    await page.locator(".steps input[type=file]").setInputFiles({ name: "ottla.json", mimeType: "application/json", buffer: Buffer.from('{"solved":[7]}') });
    await page.locator(".lessons .done").waitFor({ state: "attached" });
    await solveFirstSteps(learner);
    await until("both marks", async () => (await page.locator(".lessons .done").count()) === 2);
    assert.equal(await solvedMarks(page), "7,100");
  },

  async "a classmate's link"(page, url) {
    await page.goto(`${url}?lang=en&lesson=100`);
    await solveFirstSteps(page);
    await page.locator(".util .copy").click();
    await page.waitForURL(/#./);

    const { page: reader } = await open(page.context().browser(), url, { lang: "en", viewport: LAPTOP, query: "&lesson=100" });
    await reader.locator(".goals li").first().waitFor();
    await echo(reader, "her-own");
    await reader.goto(page.url());
    await reader.locator(".solved").waitFor();
    await echo(reader, "typed-there");
    assert.equal(await solvedMarks(reader), "");
    await reader.reload();
    await prints(reader, "typed-there");
    await runs(reader);
    await reader.locator(".branch").click();
    await prints(reader, "her-own");
    await reader.context().close();
  },

  async "her own link"(page) {
    await echo(page, "mine");
    await page.locator(".util .copy").click();
    await page.waitForURL(/#./);
    await page.reload();
    await prints(page, "mine");
    await type(page, "echo kept > mine.txt");
    await page.waitForFunction(() => Object.values(localStorage).includes("kept\n"));
  },

  async "too much for a link"(page) {
    await type(page, `python -c "for n in range(3): print(str(n) * 400_000)" > /dev/null; echo 3`);
    await prints(page, "3");
    await echo(page, "after");
    await page.locator(".util .copy").click();
    await notices(page, "too much input for a link");
    assert.equal(await page.locator(".util .copy").innerText(), "Copy link");
    await page.reload();
    await prints(page, "after");
  },

  async "the last moment of Python"(page) {
    await type(page, `python -c "import time; print('begun'); time.sleep(1.3); print('last'); time.sleep(99)"`);
    await prints(page, "last");
    await page.reload();
    await prints(page, "last");
  },

  async "a browser that refuses"(page) {
    await page.evaluate(() => {
      IDBObjectStore.prototype.put = () => {
        throw new DOMException("full", "QuotaExceededError");
      };
    });
    await echo(page, "lost");
    await notices(page, "refuses to save this cluster");
  },

  async "a browser that does not answer"(page) {
    await echo(page, "slow");
    await page.addInitScript(() => {
      if (sessionStorage.getItem("stalls")) IDBFactory.prototype.open = () => /** @type {IDBOpenDBRequest} */ ({});
    });
    await page.evaluate(() => sessionStorage.setItem("stalls", "yes"));
    await page.reload();
    await notices(page, "has not read your saved work");
    await page.evaluate(() => sessionStorage.removeItem("stalls"));
    await page.reload();
    await prints(page, "slow");
  },

  async "the work of 0.1"(page) {
    await echo(page, "of-old");
    await page.locator(".util .copy").click();
    await page.waitForURL(/#./);
    const [address, recording] = page.url().split("#");
    await page.getByRole("button", { name: "Start over" }).click();
    await page.evaluate((/** @type {string} */ entry) => sessionStorage.setItem("ottla.work", entry), `1 0 empty 7\n${recording}`);
    await page.goto("about:blank");
    await page.goto(address);
    await prints(page, "of-old");
  },

  async "one file system"(page) {
    await page.locator(".open-editor").click();
    page.once("dialog", (/** @type {any} */ dialog) => dialog.accept("helper.py"));
    await page.locator(".editor .new").click();
    await page.locator(".editor .files [aria-current]").getByText("helper.py").waitFor();
    await rewrite(page, "WORD = 'made'");
    await page.locator(".editor .close").click();
    await type(page, "nano helper.py");
    await code(page).getByText("made").waitFor();
    await type(page, ":q");
    await type(page, "echo -n above > /opt/kafka/old.txt; echo 'import helper; print(helper.WORD, open(\"old.txt\").read()); open(\"old.txt\", \"w\").write(\"changed\")' > ../main.py");
    await type(page, "python main.py; cat /opt/kafka/old.txt");
    await prints(page, "made above");
    await prints(page, "changed");
  },

  async "a checkpoint that was emptied"(page, url) {
    await page.goto(`${url}?lang=en&lesson=34`);
    const reaches = (/** @type {number} */ goals) => page.locator(".goals .done").nth(goals - 1).waitFor();
    const stop = () => input(page).press("Control+c").then(() => page.locator(".running:empty").waitFor({ state: "attached" }));
    const addLine = () => type(page, `echo tea | kafka-console-producer.sh --bootstrap-server ${BROKER} --topic lines`);
    await page.locator(".goals li").first().waitFor();
    await type(page, "sed -i 's/\\[line\\]/line.split()/' batches.py; python batches.py");
    await reaches(2);
    await stop();
    await addLine();
    await reaches(3);
    await type(page, "echo '{}' > checkpoint.json; python batches.py");
    await log(page).getByText("batch [0, 4)").waitFor();
    await stop();
    await addLine();
    await page.locator(".topic .cell").nth(4).waitFor();
    assert.equal(await page.locator(".solved").count(), 0);
    await type(page, "python batches.py");
    await page.locator(".solved").waitFor();
  },

  async "a command beside a producer"(page) {
    await page.locator(".first-steps").click();
    for (const text of ["kafka-console-producer.sh", "kafka-console-consumer.sh", "A:coffee"]) {
      await page.locator(".steps .types").filter({ hasText: text }).click();
      await page.locator(".terminal.active .enter").click();
      await page.locator(".terminal.active .running:not(:empty)").waitFor();
    }
    const [producer, consumer] = [0, 1].map((at) => page.locator(".log").nth(at));
    await consumer.locator(".out").getByText("coffee ordered").waitFor();
    assert.doesNotMatch(await producer.innerText(), /consumer/);
  },

  async Hangul(page) {
    await type(page, `kafka-console-producer.sh --bootstrap-server ${BROKER} --topic ime`);
    await page.locator(".running").filter({ hasText: "producer" }).waitFor();
    const session = await page.context().newCDPSession(page);
    const compose = (/** @type {string} */ text) => session.send("Input.imeSetComposition", { text, selectionStart: 1, selectionEnd: 1 });
    const press = (/** @type {object} */ key) => session.send("Input.dispatchKeyEvent", { type: "rawKeyDown", windowsVirtualKeyCode: 229, key: "Process", ...key });
    await page.keyboard.insertText("커");
    for (const text of ["ㅍ", "피"]) await compose(text);
    // The input method takes the first Enter, ends the syllable, and passes a second one on.
    await press({ code: "Enter" });
    await page.keyboard.insertText("피");
    await page.keyboard.press("Enter");
    await page.locator(".topic .cell").waitFor();
    assert.deepEqual(await log(page).locator(".in").allInnerTexts().then((/** @type {string[]} */ lines) => lines.slice(1)), [">커피"]);

    await compose("ㅊ");
    await press({ code: "KeyC", modifiers: 2 });
    await page.locator(".running:empty").waitFor({ state: "attached" });
    assert.equal(await input(page).inputValue(), "");
  },

  async mixed(page, url) {
    let state = Number(process.env.OTTLA_TEST_SEED ?? 1);
    const below = (/** @type {number} */ count) => (state = (state * 48_271) % 2_147_483_647) % count;
    const cluster = async () => JSON.stringify([await log(page).innerText(), await page.locator(".topic:not(.internal)").count()]);
    /** Does something that must leave the cluster as it is. @param {() => Promise<unknown>} act */
    const keeps = async (act) => {
      const [before, branches] = [await cluster(), await page.locator(".branch").count()];
      await act();
      await until(before, async () => (await cluster()) === before);
      await runs(page);
      assert.ok((await page.locator(".branch").count()) >= branches);
    };
    /** @type {((word: string) => Promise<unknown>)[]} */
    const steps = [
      (word) => echo(page, word),
      async (word) => {
        await type(page, `kafka-topics.sh --bootstrap-server ${BROKER} --create --topic ${word}; echo made-${word}`);
        await prints(page, `made-${word}`);
        await page.locator(".topic").filter({ hasText: word }).first().waitFor();
      },
      (word) => type(page, `python -c "print('py-${word}')"; echo ${word}`).then(() => prints(page, word)),
      (word) => branch(page, word),
      () => keeps(() => page.reload()),
      (word) => keeps(async () => {
        await openLesson(page, 0);
        await page.locator(".goals li").first().waitFor();
        await runs(page);
        await echo(page, word);
        await page.goBack();
      }),
      (word) => keeps(async () => {
        const other = await secondTab(page, `${url}?lang=en&seed=7&start=empty`);
        await echo(other, word);
        await page.reload();
        await other.close();
      }),
    ];
    await echo(page, "first");
    for (let step = 0; step < MIXED_STEPS; step++) await steps[below(steps.length)](`w${step}`);
    await keeps(() => page.reload());
  },
};

const chosen = process.argv.slice(3);
const failed = [];
const [server, browser] = await Promise.all([serve(DIST), launch()]);
try {
  for (const [name, test] of Object.entries(TESTS).filter(([name]) => !chosen.length || chosen.includes(name))) {
    const { page, complaints } = await open(browser, server.url, { lang: "en", viewport: LAPTOP });
    page.setDefaultTimeout(HANGS);
    try {
      await runs(page);
      await test(page, server.url);
      // A static host has no cluster to attach to.
      assert.deepEqual(complaints.filter((/** @type {string} */ text) => !/WebSocket/.test(text)), []);
      console.log(`ok  ${name}`);
    } catch (error) {
      failed.push(name);
      console.log(`FAILED  ${name}\n${await log(page).allInnerTexts()}`.slice(0, 2_000), error);
    }
    await page.context().close();
  }
} finally {
  await browser.close();
  server.close();
}
assert.deepEqual(failed, []);
