// @ts-check
// `search.mjs URL OFFSETS`: opens a search of the console, and prints the page's CPU-seconds until it has ended.
import { HANGS, launch } from "../../tests/browser/page.mjs";

const [url, offsets] = process.argv.slice(2);
const browser = await launch();
const page = await browser.newPage();
page.setDefaultTimeout(HANGS);
const session = await browser.newBrowserCDPSession();

/** The CPU-seconds of the browser's processes so far. */
async function cpu() {
  /** @type {{processInfo: {cpuTime: number}[]}} */
  const { processInfo } = await session.send("SystemInfo.getProcessInfo");
  return processInfo.reduce((sum, { cpuTime }) => sum + cpuTime, 0);
}

// The first visit compiles the page.
await page.goto(url.replace(/topic\?.*/, "topics"));
await page.locator("main:has(h1):not(:has(.loading))").waitFor();
const before = await cpu();
await page.goto(url);
const all = Number(offsets).toLocaleString("en");
const [ended, paused] = [page.getByText(`Searched ${all} of ${all}`), page.getByRole("button", { name: "Go on" })];
while (await ended.or(paused).first().waitFor().then(() => ended.isHidden())) await paused.click();
console.log((await cpu()) - before);
await browser.close();
