// @ts-check
// Python in the playground.
//
//   node tests/browser/python.mjs DIST [terminal|programs|firefox]…
//
// terminal  input, Ctrl C, tracebacks, files, the worker's limits, rewinding and links
// programs  ten programs print the same in the tab as with kafka-python against real nodes
// firefox   a producer and a consumer run there
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "./cluster.mjs";
import { inFirefox } from "./gecko.mjs";
import { DIST, HANGS, LAPTOP, ROOT, input, launch, log, open, rewrite, says, type } from "./page.mjs";
import { serve } from "./serve.mjs";

/** @typedef {any} Page */

const PATIENCE = Number(process.env.OTTLA_TEST_PATIENCE_MS ?? HANGS);

/** @param {(page: Page, asked: string[]) => Promise<void>} test */
async function inTab(test) {
  /** @type {string[]} */
  const asked = [];
  const [server, browser] = await Promise.all([serve(DIST, (path) => void asked.push(path)), launch()]);
  const { page, complaints } = await open(browser, server.url, { lang: "en", viewport: LAPTOP });
  page.setDefaultTimeout(PATIENCE);
  try {
    await page.locator(".app:not(.awaited)").waitFor();
    await test(page, asked);
  } catch (error) {
    console.log(await log(page).innerText(), complaints);
    throw error;
  } finally {
    await browser.close();
    server.close();
  }
}

/** @type {(page: Page, program: string) => Promise<void>} */
async function write(page, program) {
  await type(page, "nano mine.py; clear");
  await rewrite(page, program);
  await page.keyboard.press("Control+s");
  await page.locator(".editor").waitFor({ state: "detached" });
}

/** @type {(page: Page, text: string | RegExp) => Promise<void>} */
const sees = (page, text) => says(page, text, PATIENCE);
/** @type {(page: Page) => Promise<void>} */
const ends = (page) => page.locator(".terminal.active .running:empty").waitFor({ state: "attached" });

/** @type {(url: string) => string} */
const talker = (url) => `import js
from kafka import KafkaProducer
from pyodide.ffi import run_sync
name = input("name? ")
KafkaProducer().send("exam-topic", name.encode()).get()
open("name.txt", "w").write(f"saved {name}")
for reach in lambda: run_sync(js.fetch("${url}reached", mode="no-cors")), lambda: js.indexedDB.open("x"):
    try:
        reach()
    except Exception:
        print("refused", end=" ")
import pandas
`;

const MOVER = `import asyncio, os, pathlib, time
from kafka import KafkaProducer
async def main():
    producer = KafkaProducer()
    sent, begin = producer.send("other", b"x"), time.time()
    await asyncio.gather(asyncio.sleep(2), asyncio.to_thread(time.sleep, 1))
    print("sent", sent.is_done, "after", round(time.time() - begin))
os.mkdir("folder")
pathlib.Path("folder/a.txt").write_text("kept")
asyncio.run(main())
os.rename("folder", "moved")
open("k.csv", "w", encoding="cp949").write("서울")
`;

/** @type {Record<string, () => Promise<void>>} */
const RUNS = {
  terminal: () => inTab(async (page, asked) => {
    const loadsPython = () => asked.some((path) => path.startsWith("/python/"));
    await write(page, talker(new URL(".", page.url()).href));
    assert.ok(!loadsPython());
    await type(page, "python mine.py; cat name.txt");
    await page.locator(".python-loading progress").waitFor();
    await page.locator(".entry .prompt", { hasText: "name?" }).waitFor();
    await type(page, "서울");
    for (const text of ["refused refused", 'mine.py", line 12', "The playground has Python's", "saved 서울"]) await sees(page, text);
    assert.ok(!asked.includes("/reached"));

    await write(page, MOVER);
    await type(page, "python mine.py; cat moved/a.txt");
    for (const text of ["sent True after 2", "k.csv is not saved", /^kept$/]) await sees(page, text);

    await write(page, "print('looping')\nwhile True: pass");
    await type(page, "python mine.py");
    await sees(page, "looping");
    await input(page).press("Control+c");
    await ends(page);

    await type(page, "clear; python consumer.py");
    await sees(page, "서울");
    await page.locator(".stage").getByText("consumer").first().waitFor();
    await page.screenshot({ path: join(ROOT, ".tools/screenshots/python.png") });
    await page.locator(".util .copy").click();
    await page.waitForURL(/#./);
    const link = page.url();
    await input(page).press("Control+c");
    await sees(page, 'consumer.py", line 8');
    await ends(page);

    asked.length = 0;
    await page.goto("about:blank");
    await page.goto(link);
    await sees(page, "received: 서울");
    await page.locator(".timeline input").press("Home");
    await log(page).getByText("received: 서울").waitFor({ state: "detached" });
    await page.locator(".timeline input").press("End");
    await page.locator(".transport .play").click();
    await sees(page, "The recording of this Python program ends here");
    assert.ok(!loadsPython());
  }),

  programs: () => Cluster.run({}, (cluster) => inTab(async (page) => {
    const programs = readFileSync(join(ROOT, "tests/browser/python_programs.txt"), "utf8").split(/^(?=####)/m);
    for (const program of programs) {
      const real = ["-W", "ignore", "-c", program.replaceAll("localhost:9092", cluster.bootstrap)];
      const expected = execFileSync(join(ROOT, ".tools/python/bin/python"), real, { input: "1\n2\n3\n", encoding: "utf8" });
      await write(page, program);
      await type(page, "seq 1 3 | python mine.py; echo END");
      await log(page).locator(".out", { hasText: /^END$/ }).waitFor();
      assert.equal((await log(page).locator(".out").allTextContents()).join("\n"), `${expected}END`);
      console.log(`ok  a program that ${program.slice(5, program.indexOf("\n"))}`);
    }
  })),

  async firefox() {
    const probe = (/** @type {(text: string) => void} */ tell) => setInterval(() => {
      const [field, shown] = [document.querySelector(".app:not(.awaited) .entry textarea"), document.querySelector(".log")];
      if (field && !shown?.textContent) {
        Object.assign(field, { value: "python producer.py && python consumer.py" });
        field.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", bubbles: true }));
      }
      if (shown?.querySelector(".err, .said, .out + .out")) tell(shown.textContent ?? "");
    }, 2_000);
    assert.match(await inFirefox("?lang=en&start=empty", probe, null), /partition 0, offset 0received: 안녕하세요, kafka!$/);
  },
};

for (const name of process.argv.length > 3 ? process.argv.slice(3) : ["terminal", "programs"]) {
  await RUNS[name]();
  console.log(`ok  Python: ${name}`);
}
