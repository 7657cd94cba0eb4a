// Measures what the playground promises, and prints a table.
//
//   node bench/page/numbers.mjs [DIST] [FIRST_LOAD_BYTES]
//
// THROTTLE=4 makes the page's own thread as many times slower, as Chromium's developer tools do; workers keep their speed.
// OTTLA_TEST_ONLY chooses measurements by the names of their functions.
import { readFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { BROKER, DIST, LAPTOP, input, launch, open, says, type } from "../../tests/browser/page.mjs";
import { serve } from "../../tests/browser/serve.mjs";

const THROTTLE = Number(process.env.THROTTLE ?? 1);
const VISITS = 5;
const RECORDS = 200_000;
const SEEKS = 40;
const FRAMES_S = 10;

const rows = [];
function row(what, wanted, measured) {
  rows.push([what, wanted, measured]);
  console.error(`${what}: ${measured}`);
}

const percentile = (numbers, share) => numbers.toSorted((a, b) => a - b)[Math.min(numbers.length - 1, Math.floor(numbers.length * share))];
const ms = (number) => `${number.toFixed(number < 100 ? 1 : 0)} ms`;

async function visit(browser, url) {
  const { page } = await open(browser, url, { lang: "en", viewport: LAPTOP });
  const session = await page.context().newCDPSession(page);
  await session.send("Emulation.setCPUThrottlingRate", { rate: THROTTLE });
  return page;
}

/** From the page's address to the answer to a command, with nothing in the browser's cache. */
async function firstCommand(browser, url) {
  const times = [];
  for (let round = 0; round < VISITS; round++) {
    const context = await browser.newContext({ viewport: LAPTOP });
    const page = await context.newPage();
    const session = await context.newCDPSession(page);
    await session.send("Emulation.setCPUThrottlingRate", { rate: THROTTLE });
    const began = performance.now();
    await page.goto(`${url}?lang=en`, { waitUntil: "commit" });
    await input(page).fill("jps", { timeout: 60_000 });
    await input(page).press("Enter");
    await says(page, "Jps");
    times.push(performance.now() - began);
    await context.close();
  }
  row("first command answered after the address was given, files from this machine", "≤ 1.5 s", ms(percentile(times, 0.5)));
}

/**
 * A link to a world in which lines were typed, each at its second, and to how that stands later: a
 * recording in bincode.
 */
function linkTo(lines, seconds) {
  const varint = (number) => {
    const bytes = Buffer.alloc(9);
    bytes.writeBigUInt64LE(BigInt(number), 1);
    if (number < 251) return [number];
    bytes[0] = number < 2 ** 16 ? 251 : number < 2 ** 32 ? 252 : 253;
    return [...bytes.subarray(0, 1 + 2 ** (bytes[0] - 250))];
  };
  const micros = (seconds) => varint(seconds * 1_000_000);
  // Of what a visitor does, the first is a line in a terminal.
  const line = ([second, text]) => [...micros(second), 0, 0, ...varint(Buffer.byteLength(text)), ...Buffer.from(text)];
  const bytes = [...varint(1), ...varint(lines.length), ...lines.flatMap(line), ...micros(seconds), 0];
  return `#${Buffer.from(bytes).toString("base64url")}`;
}

/** From the page's address to a dead broker in the picture: one click. */
async function firstKill(browser, url) {
  const times = [];
  for (let round = 0; round < VISITS; round++) {
    const page = await browser.newPage({ viewport: LAPTOP });
    const began = performance.now();
    await page.goto(url, { waitUntil: "commit" });
    await page.locator(".kill").click();
    await page.locator(".broker-head.unwell").waitFor();
    times.push(performance.now() - began);
    await page.close();
  }
  row("first broker killed after the address was given", "≤ 3 s", ms(percentile(times, 0.5)));
}

async function frames(browser, url) {
  const page = await visit(browser, url);
  await type(page, `kafka-topics.sh --create --bootstrap-server ${BROKER} --topic crowd --partitions 104 --replication-factor 3`);
  await says(page, "Created topic crowd.");
  const produce = (records, rate, acks) => `kafka-producer-perf-test.sh --bootstrap-server ${BROKER} --topic crowd --num-records ${records} --record-size 10 --throughput ${rate} --command-property batch.size=1 acks=${acks}`;
  await type(page, produce(3_000, -1, "all"));
  await says(page, "3000 records sent", 60_000);
  await page.locator('.topic [aria-expanded="false"]').first().click();
  // All that is sent takes a while, so that much of it is on its way.
  for (const from of [1, 2, 3, "clients"]) {
    for (const to of [1, 2, 3, "clients"].filter((to) => to !== from)) await type(page, `sim delay --from ${from} --to ${to} --ms 300`);
  }
  for (let terminal = 0; terminal < 4; terminal++) {
    if (terminal > 0) await page.locator(".terminals .more").last().click();
    const field = page.locator(".terminal").nth(terminal).locator("textarea");
    // Nobody waits for an answer: each record is a message.
    await field.fill(produce(1_000_000, 200, 0));
    await field.press("Enter");
  }
  await page.locator(".util summary").click();
  await page.locator(".util input").check();
  await page.waitForTimeout(5_000);
  const seen = await page.evaluate(async (seconds) => {
    const [times, moving] = [[], []];
    const until = performance.now() + seconds * 1_000;
    for (let before = await new Promise(requestAnimationFrame); before < until;) {
      const now = await new Promise(requestAnimationFrame);
      times.push(now - before);
      before = now;
      if (times.length % 30 === 0) moving.push([...document.querySelectorAll(".wire > svg .flight")].reduce((sum, one) => sum + Number(/×(\d+)/.exec(one.textContent)?.[1] ?? 1), 0));
    }
    return { times, moving, cells: document.querySelectorAll(".cell").length };
  }, FRAMES_S);
  if (await page.locator(".broken").count()) throw new Error(`the engine has stopped: ${await page.locator(".broken").innerText()}`);
  const [half, most, all] = [0.5, 0.95, 0.99].map((share) => ms(percentile(seen.times, share)));
  row(`a frame with ${seen.cells} cells and ${percentile(seen.moving, 0.5)} messages on their way: median, 95 %, 99 %`, "16.7 ms", `${half}, ${most}, ${all}`);
  await page.context().close();
}

async function throughput(browser, url) {
  const page = await visit(browser, url);
  await type(page, `kafka-topics.sh --create --bootstrap-server ${BROKER} --topic load`);
  await says(page, "Created topic load.");
  await page.locator(".speed input").fill("20");
  const began = performance.now();
  await type(page, `kafka-producer-perf-test.sh --bootstrap-server ${BROKER} --topic load --num-records ${RECORDS} --record-size 100 --throughput -1`);
  await says(page, `${RECORDS} records sent`, 300_000);
  const seconds = (performance.now() - began) / 1_000;
  row("records of 100 bytes that the worker produces and stores", "≥ 50,000/s", `${Math.round(RECORDS / seconds).toLocaleString("en")}/s`);
  await page.context().close();
}

/** A world in which a record is written each second, for so long. */
async function play(browser, url, seconds) {
  const page = await browser.newPage({ viewport: LAPTOP });
  await page.goto(`${url}?lang=en${linkTo([
    [5, `kafka-topics.sh --create --bootstrap-server ${BROKER} --topic slow --replication-factor 3`],
    [8, `kafka-verifiable-producer.sh --bootstrap-server ${BROKER} --topic slow --throughput 1 --acks -1`],
  ], seconds)}`);
  const took = await page.evaluate(async (end) => {
    const now = () => Number(document.querySelector(".timeline input")?.value ?? 0);
    const until = async (at) => {
      while (now() < at) await new Promise((done) => setTimeout(done, 2));
      return performance.now();
    };
    const [from, began] = [await until(1).then(now), performance.now()];
    return ((await until(end)) - began) / ((end - from) / 1_000);
  }, seconds * 1_000);
  return [page, took * seconds];
}

/** Ten minutes and an hour. */
async function longPlay(browser, url) {
  const [page, took] = await play(browser, url, 600);
  row("ten virtual minutes of three brokers and a producer", "≤ 1 s", `${(took / 1_000).toFixed(2)} s`);

  // An instant is there when the picture shows another last record.
  const seeks = await page.evaluate(async (count) => {
    const scrubber = document.querySelector(".timeline input");
    const last = () => [...document.querySelectorAll(".topic:not(.internal) .row.leads .cell .offset")].at(-1)?.textContent;
    const [min, max, times] = [Number(scrubber.min) + 30_000, Number(scrubber.max), []];
    for (let at = 0; at < count; at++) {
      const shown = last();
      const began = performance.now();
      // Every place of the timeline, in no order.
      scrubber.value = String(min + ((at * 0.618) % 1) * (max - min));
      scrubber.dispatchEvent(new InputEvent("input", { bubbles: true }));
      while (last() === shown && performance.now() - began < 10_000) await new Promise((done) => setTimeout(done, 1));
      times.push(performance.now() - began);
    }
    return times;
  }, SEEKS);
  row(`any instant of these ten minutes: median, slowest of ${SEEKS}`, "≤ 100 ms", `${ms(percentile(seeks, 0.5))}, ${ms(Math.max(...seeks))}`);

  await page.close();
  const [hour] = await play(browser, url, 3_600);
  // What a browser that is short of memory would have done by then.
  const session = await hour.context().newCDPSession(hour);
  await session.send("HeapProfiler.collectGarbage");
  await hour.waitForTimeout(2_000);
  row("memory of the tab's process after a virtual hour, its garbage collected", "≤ 150 MB", `${Math.round(await memory(browser))} MB`);
  await hour.close();
}

/** From a reload to the running cluster: an empty one, and ten minutes of work. */
async function reopening(browser, url) {
  const reload = async (page, minutes) => {
    const times = [];
    for (let round = 0; round < VISITS; round++) {
      const began = performance.now();
      await page.reload({ waitUntil: "commit" });
      await page.waitForFunction((ms) => document.querySelector(".app:not(.awaited, .paused) .timeline input")?.value >= ms, minutes * 60_000);
      times.push(performance.now() - began);
    }
    await page.context().close();
    return percentile(times, 0.5);
  };
  const empty = await reload(await visit(browser, url), 0);

  const page = await visit(browser, url);
  await page.locator(".speed input").fill("20");
  for (let minute = 1; minute <= 10; minute++) {
    await type(page, `seq 20 | kafka-console-producer.sh --bootstrap-server ${BROKER} --topic work`);
    await type(page, `kafka-console-consumer.sh --bootstrap-server ${BROKER} --topic work --group mine --from-beginning --max-messages 20`);
    await page.waitForFunction((ms) => document.querySelector(".timeline input").value >= ms, minute * 60_000);
  }
  const worked = await reload(page, 10);
  row("reopening ten minutes of work, beside an empty start", "≤ 3 ×", `${ms(worked)} / ${ms(empty)} = ${(worked / empty).toFixed(1)} ×`);
}

/** What the largest of the browser's pages has for itself, in megabytes. */
async function memory(browser) {
  const session = await browser.newBrowserCDPSession();
  const { processInfo } = await session.send("SystemInfo.getProcessInfo");
  const own = processInfo.filter(({ type }) => type === "renderer").map(({ id }) => {
    const lines = readFileSync(`/proc/${id}/smaps_rollup`, "utf8").matchAll(/^Private_\w+:\s+(\d+) kB/gm);
    return [...lines].reduce((sum, [, kilobytes]) => sum + Number(kilobytes), 0) / 1_000;
  });
  return Math.max(...own);
}

const server = await serve(DIST);
const browser = await launch();
try {
  if (process.argv[3]) row("first load, brotli", "≤ 3,000,000 bytes", `${Number(process.argv[3]).toLocaleString("en")} bytes`);
  for (const measure of [firstCommand, firstKill, frames, throughput, longPlay, reopening]) if (measure.name.match(process.env.OTTLA_TEST_ONLY ?? "")) await measure(browser, server.url);
  const throttled = THROTTLE === 1 ? "not throttled" : `the page's thread ${THROTTLE} times slower`;
  console.log(`\nHeadless Chromium ${browser.version()} without a GPU, ${cpus().length} cores (${cpus()[0].model.trim()}) with a load of ${loadavg()[1].toFixed(1)}, ${throttled}.\n`);
  console.log("| what | wanted | measured |\n|---|---|---|");
  for (const cells of rows) console.log(`| ${cells.join(" | ")} |`);
} finally {
  await browser.close();
  server.close();
}
