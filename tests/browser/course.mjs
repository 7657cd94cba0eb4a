// @ts-check
// A course on a static host: the teacher's index, a student's work through a reload, and the table
// of the class's links.
//
//   node tests/browser/course.mjs [DIST]
import assert from "node:assert/strict";
import { cp, mkdtemp, readFile, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BROKER, DIST, HANGS, LAPTOP, input, launch, open, says, type } from "./page.mjs";
import { serve } from "./serve.mjs";

const CREATE = `kafka-topics.sh --bootstrap-server ${BROKER} --create --topic`;
const HOMEWORK = {
  seed: 5,
  setup: ["#brokers 1"],
  goals: ["partitions hw 2", "partitions hw 3"],
  examples: [{ goal: 1, command: `${CREATE} hw --partitions 2`, en: ["`--partitions` is their number."] }],
  en: { title: "Homework", goals: ["`hw` has two partitions", "It has three"], hints: ["Create it.", "Alter it."] },
};

/** Returns a copy of the pages with the lessons 101 and 102. */
async function publish() {
  const host = await mkdtemp(join(tmpdir(), "ottla-"));
  for (const name of await readdir(DIST)) {
    if (name !== "lessons") await symlink(join(DIST, name), join(host, name));
  }
  await cp(join(DIST, "lessons"), join(host, "lessons"), { recursive: true, filter: (path) => !path.endsWith(".br") });
  const index = JSON.parse(await readFile(join(host, "lessons/index.json"), "utf8"));
  index.chapters.push({ en: "Week 1", lessons: [101, 102] });
  // Notepad begins a file with a byte order mark.
  await writeFile(join(host, "lessons/index.json"), `\ufeff${JSON.stringify(index)}`);
  await writeFile(join(host, "lessons/101.json"), JSON.stringify(HOMEWORK));
  await writeFile(join(host, "lessons/102.json"), JSON.stringify({ ...HOMEWORK, en: { ...HOMEWORK.en, title: "Second week" } }));
  return host;
}

const host = await publish();
const server = await serve(host);
const browser = await launch();
try {
  const { page, complaints } = await open(browser, server.url, { lang: "en", viewport: LAPTOP });
  page.setDefaultTimeout(HANGS);
  await type(page, `${CREATE} cups`);
  await says(page, "Created topic cups.", HANGS);
  await page.reload();
  await page.locator(".topic").filter({ hasText: "cups" }).waitFor();

  await type(page, `kafka-console-producer.sh --bootstrap-server ${BROKER} --topic cups`);
  await page.locator(".running").filter({ hasText: "producer" }).waitFor();
  await input(page).dispatchEvent("keydown", { key: "ㅊ", code: "KeyC", ctrlKey: true });
  await page.locator(".running:empty").waitFor({ state: "attached" });

  await page.locator(".lessons summary").filter({ hasText: "Week 1" }).click();
  await page.locator(".lessons button").filter({ hasText: "Homework" }).click();
  await page.locator(".examples .types").click();
  await page.keyboard.press("Enter");
  await page.locator(".goals .done").waitFor();
  const copyLink = async () => {
    await page.locator(".util .copy").click();
    await page.waitForURL(/#.{20}/);
    return page.url();
  };
  const halfway = await copyLink();
  await type(page, `kafka-topics.sh --bootstrap-server ${BROKER} --alter --topic hw --partitions 3`);
  await page.locator(".solved .go").filter({ hasText: "Second week" }).waitFor();
  const solved = await copyLink();

  await page.goto(`${server.url}class.html?lang=en`);
  const lines = [`"Kim, <b>A</b>",${solved}`, `${halfway}\t=1+1`, `Cut\t${solved.slice(0, -9)}`, "Absent", `<${halfway}>`, `Lee ${solved.split("#")[0]}`];
  await page.locator("#links").fill(lines.join("\r\n"));
  await page.locator("#check").click();
  const [download] = await Promise.all([page.waitForEvent("download"), page.locator("#csv").click()]);
  assert.deepEqual((await readFile(await download.path(), "utf8")).split("\r\n"), [
    "\ufeffName,Lesson,Goal 1,Goal 2,Reached,Goals,Lines typed,Result",
    '"Kim, <b>A</b>",101,1,1,2,2,2,solved',
    "'=1+1,101,1,0,1,2,1,not solved",
    "Cut,101,,,,,,the link is cut short or broken",
    "Absent,,,,,,,no link",
    "(no name),101,1,0,1,2,1,not solved",
    "Lee,101,,,,,,not made with Copy link",
    "",
  ]);
  assert.equal(await page.locator("#results td").first().innerText(), "Kim, <b>A</b>");

  const pasted = {
    "Absent,no link,Park,solved": ["Absent", "Park", solved],
    "Kim,solved,Lee,not solved": [solved, "Kim", halfway, "Lee"],
    "Han,solved,Yu,not solved": ["Han", solved, "Yu", `${halfway} here it is`],
    "Cho,solved,Oh,solved,Bae,not solved": ["Cho", solved, "Oh", solved, `Bae ${halfway}`],
    "Seo,not solved,Seo,solved": [`Seo\t"${halfway}`, `${solved}"`],
  };
  for (const [table, lines] of Object.entries(pasted)) {
    await page.locator("#links").fill(lines.join("\n"));
    await page.locator("#check").click();
    const cells = "#results td:is(:first-child, :last-child)";
    await page.waitForFunction((/** @type {string[]} */ [cells, table]) => [...document.querySelectorAll(cells)].map((cell) => cell.textContent).join() === table, [cells, table]);
    await page.locator("#csv").click({ trial: true });
  }
  assert.deepEqual(complaints, []);
  console.log("ok  a course");
} finally {
  await browser.close();
  server.close();
  await rm(host, { recursive: true });
}
