// Every command of the notes that Ottla's first users learned from, in the tab, in terminals side by side.
//
//   node tests/browser/notes.mjs [DIST]
//
// The commands are those of the native test, `tests/broker/notes/commands.rs`.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { DIST, ROOT, launch, open } from "./page.mjs";
import { serve } from "./serve.mjs";

/** What belongs to the machine around a cluster, which a tab does not have, and what it says then. */
const ELSEWHERE = [
  [/^docker-compose .* up/, "이미 실행 중입니다"],
  [/zookeeper-server-start\.sh/, "주키퍼의 일은 컨트롤러가 하고"],
  [/kafka-server-start\.sh/, "이미 실행 중입니다"],
  [/^pip /, "Requirement already satisfied"],
  [/^scalac? /, "command not found"],
  [/^connect-distributed\.sh /, "Kafka Connect started"],
  [/^exec 3<>/, "syntax error"],
];

const TERMINALS_MAX = 4;

/** Notes with their commands: line, terminal, text, and what happens then. */
function notes() {
  const source = readFileSync(join(ROOT, "tests/broker/notes/commands.rs"), "utf8")
    // A tab has the tools already.
    .replace("ottla install-tools . && ", "")
    .replace(/r#"(.*)"#/g, (_, raw) => JSON.stringify(raw));
  const text = String.raw`"((?:[^"\\]|\\.)*)"`;
  const command = new RegExp(String.raw`\bat\(\s*(\d+),\s*${text},\s*${text},\s*(\w+)(?:\(\s*${text}(?:,\s*${text})?,?\s*\))?`, "g");
  return source.split("pub const ").slice(1).map((note) => ({
    file: /file: "([^"]+)"/.exec(note)?.[1],
    commands: [...note.matchAll(command)].map(([, line, terminal, typed, then, ...words]) => ({
      line, terminal, then, typed: unescaped(typed), words: words.filter((word) => word !== undefined).map(unescaped),
    })),
  }));
}

const unescaped = (text) => JSON.parse(`"${text}"`);

async function play(browser, url, note) {
  const { page, complaints } = await open(browser, url, { lang: "ko", viewport: { width: 1440, height: 900 } });
  await page.locator(".app:not(.awaited)").waitFor();
  const names = [];
  /** Terminals whose program is not here. */
  const silent = new Set();
  const terminal = async (name) => {
    if (!names.includes(name) && names.length === TERMINALS_MAX) {
      // The first was used to start what runs here anyway.
      names[0] = name;
    } else if (!names.includes(name)) {
      if (names.length > 0) await page.locator(".terminals .more").last().click();
      names.push(name);
      await page.locator(".terminal").nth(names.length - 1).waitFor();
    }
    return page.locator(".terminal").nth(names.indexOf(name));
  };
  /** Waits for lines in a terminal, below the command that they answer if there is one. */
  const shows = async (name, text, typed) => {
    const log = (await terminal(name)).locator(".log");
    const command = log.locator("p.in").filter({ hasText: typed }).last();
    const lines = typed ? command.locator("xpath=following-sibling::p[not(@class='in')]") : log.locator("p:not(.in)");
    for (const line of text.split("\n").filter((line) => line !== "")) {
      await lines.filter({ hasText: line.trim() }).last().waitFor({ state: "attached", timeout: 30_000 });
    }
  };
  for (const { line, terminal: name, typed, then, words } of note.commands) {
    const place = await terminal(name);
    const type = async () => {
      await place.locator("textarea").fill(typed);
      await place.locator("textarea").press("Enter");
    };
    const elsewhere = ELSEWHERE.find(([command]) => command.test(typed));
    await type();
    if (elsewhere) silent.add(name);
    try {
      if (elsewhere) await shows(name, elsewhere[1], typed);
      else if (then === "Ends" || then === "Says") await shows(name, words[0], typed);
      else if (then.startsWith("Shows") && silent.has(words[0])) continue;
      else if (then === "Shows") await shows(words[0], words[1]);
      else if (then === "ShowsSoon") {
        // A consumer that reads what comes from now on has to be there first.
        const shown = shows(words[0], words[1]);
        const again = setInterval(() => type().catch(() => {}), 2_000);
        await shown.finally(() => clearInterval(again));
      } else assert.equal(then, "Waits");
      if (then === "Ends" && !elsewhere) await place.locator(".running:empty").waitFor({ state: "attached", timeout: 30_000 });
      if (then === "Waits") await page.waitForTimeout(1_500);
    } catch (error) {
      throw new Error(`${note.file}:${line}: ${typed}\n${await place.locator(".log").innerText()}\n${error}`);
    }
  }
  assert.deepEqual(complaints, []);
  await page.context().close();
}

const server = await serve(DIST);
const browser = await launch();
try {
  const all = notes();
  assert.equal(all.length, 5, "there are five notes");
  for (const note of all) {
    await play(browser, server.url, note);
    console.log(`ok  ${note.file}  ${note.commands.length} commands`);
  }
} finally {
  await browser.close();
  server.close();
}
