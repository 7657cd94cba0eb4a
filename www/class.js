// @ts-check
// Replays the links that a teacher has pasted, and shows the goals that each reaches.
// web/src/engine/check.rs is the other end.
import { fetchText } from "./course.js";

/** @typedef {{ name: string, link: string, lesson: string, outcome: keyof typeof OUTCOMES, reached: number, goals: number, lines: number }} Row */

/** A replay that reaches no further goal for so long is given up. */
const PATIENCE_MS = 60_000;
const OUTCOMES = {
  Waiting: ["대기", "waiting"],
  Running: ["재생 중", "replaying"],
  Solved: ["완료", "solved"],
  Unsolved: ["미완료", "not solved"],
  RuleBroken: ["규칙을 어김", "broke a rule"],
  Unreadable: ["링크가 잘렸거나 깨짐", "the link is cut short or broken"],
  NoLesson: ["레슨의 링크가 아님", "not a link of a lesson"],
  OtherGoals: ["그 레슨과 목표가 다름", "its goals are not that lesson's"],
  NoWork: ["링크 복사로 만든 링크가 아님", "not made with Copy link"],
  NoLink: ["링크가 없음", "no link"],
  Endless: ["재생이 끝나지 않음", "the replay does not end"],
};

const isKorean = (new URLSearchParams(location.search).get("lang") ?? navigator.language).startsWith("ko");
/** @param {string[]} texts Korean, then English */
const spoken = (texts) => texts[isKorean ? 0 : 1];
/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** A link, which a browser may show without its scheme, in the quotes or brackets of an export. */
const LINK = /["<(]?((?:https?:\/\/|[\w.-]+(?::\d+)?\/(?=[^\s",]*#))[^\s"<>#,]*(?:#[\w.~-]*[\w-]|#)?)\.?[">)]?/g;

/**
 * Returns the links of a pasted line, and its other cells as one name.
 * @param {string} line
 */
function readLine(line) {
  // Messengers encode these two.
  const plain = line.replace(/%23|%7E/gi, decodeURIComponent);
  const links = [...plain.matchAll(LINK)].map(([, link]) => link);
  // A spreadsheet's export quotes a cell that has a comma.
  const cells = plain.replace(LINK, "\t").replace(/"((?:[^"]|"")*)"/g, (_, inner) => `\t${inner.replaceAll('""', '"')}\t`).split("\t");
  const name = cells.map((cell) => cell.replace(/^[\s,;:]+|[\s,;:]+$/g, "")).filter((cell) => cell).join(" ");
  return { name, links, beginsWithLink: plain.trimStart().search(LINK) === 0, hasColumns: /\t|^,|,$/.test(line) };
}

/**
 * Splits pasted text into names and links. Either a name stands in the line of its link, and a name alone is of a student
 * who has handed in nothing. Or most links have a line of their own, and their names alternate with them.
 * @param {string} text
 * @returns {Row[]}
 */
function readRows(text) {
  // A spreadsheet quotes a cell that has several lines.
  const whole = text.replace(/(?<=^|[\t,])"https?:[^"]*"/gm, (cell) => cell.slice(1, -1).replace(/\s+/g, " "));
  const lines = whole.split(/[\r\n]+/).filter((line) => line.trim()).map(readLine);
  const linked = lines.filter(({ links }) => links.length > 0);
  const alone = linked.filter(({ name }) => !name).length;
  const areNamesApart = alone > 0 && alone * 2 >= linked.length && !lines.some(({ hasColumns }) => hasColumns);
  const areNamesBelow = areNamesApart && !lines[0].name && lines.at(-1)?.links.length === 0;
  if (areNamesBelow) lines.reverse();
  /** @type {Row[]} */
  const rows = [];
  for (const line of lines) {
    const hasNameApart = areNamesApart && line.beginsWithLink && rows.at(-1)?.outcome === "NoLink";
    const name = hasNameApart ? (rows.pop()?.name ?? "") : line.name;
    for (const link of line.links.length > 0 ? line.links : [""]) {
      const lesson = link.includes("~") ? "" : (/[?&;]lesson=(\d+)/.exec(link)?.[1] ?? "");
      const outcome = /#[\w-]/.test(link) ? "Waiting" : link ? "NoWork" : "NoLink";
      rows.push({ name, link, lesson, outcome, reached: 0, goals: 0, lines: 0 });
    }
  }
  return areNamesBelow ? rows.reverse() : rows;
}

/** @type {Worker | undefined} */
let engine;

/**
 * Starts the engine that has Connect and SQL, and waits until it has loaded.
 * @returns {Promise<Worker>}
 */
function startEngine() {
  const worker = new Worker("engine-worker.js?parts", { type: "module" });
  return new Promise((resolve, reject) => {
    worker.onerror = () => reject(new Error("engine-worker.js"));
    worker.onmessage = ({ data }) => typeof data === "string" && (data.startsWith("checked ") ? resolve(worker) : reject(new Error(data)));
    // An empty link gets its answer at once.
    worker.postMessage("check ");
  });
}

/**
 * Replays one link. An engine that has failed or does not end is replaced for the next.
 * @param {Row} row
 * @param {() => void} show
 */
async function replay(row, show) {
  const worker = (engine ??= await startEngine());
  const file = row.lesson && (await fetchText(`lessons/${row.lesson}.json`));
  await new Promise((resolve) => {
    const giveUp = (/** @type {Row["outcome"]} */ outcome) => {
      clearTimeout(timer);
      worker.terminate();
      engine = undefined;
      row.outcome = outcome;
      resolve(null);
    };
    let timer = setTimeout(giveUp, PATIENCE_MS, "Endless");
    worker.onerror = () => giveUp("Unreadable");
    worker.onmessage = ({ data }) => {
      if (typeof data !== "string") return;
      const [word, outcome, reached, goals, lines] = data.split(" ");
      if (word !== "checked") return giveUp("Unreadable");
      clearTimeout(timer);
      Object.assign(row, { outcome, reached: Number(reached), goals: Number(goals), lines: Number(lines) });
      if (outcome !== "Running") return resolve(null);
      timer = setTimeout(giveUp, PATIENCE_MS, "Endless");
      show();
    };
    worker.postMessage(`check ${row.link.split("#")[1] ?? ""}${file ? `\n${file}` : ""}`);
  });
}

/**
 * Returns the table as texts, its head first.
 * @param {Row[]} rows
 * @param {string[]} marks for a goal that is reached, and for one that is not
 */
function tableOf(rows, marks) {
  const GOALS_SHOWN = 20;
  const goals = Array.from({ length: Math.min(GOALS_SHOWN, Math.max(0, ...rows.map((row) => row.goals))) }, (_, at) => at);
  const head = [["이름", "Name"], ["레슨", "Lesson"], ...goals.map((at) => [`목표 ${at + 1}`, `Goal ${at + 1}`]), ["달성", "Reached"], ["목표 수", "Goals"], ["입력한 줄", "Lines typed"], ["결과", "Result"]];
  const cells = (/** @type {Row} */ row) => [
    row.name || spoken(["(이름 없음)", "(no name)"]),
    // The first steps are listed as lesson 0.
    row.lesson === "100" ? "0" : row.lesson,
    ...goals.map((at) => (at >= row.goals ? "" : marks[at < row.reached ? 0 : 1])),
    ...[row.reached, row.goals, row.lines].map((count) => (row.goals > 0 ? String(count) : "")),
    spoken(OUTCOMES[row.outcome]),
  ];
  return [head.map(spoken), ...rows.map(cells)];
}

/** @param {Row[]} rows */
function showTable(rows) {
  const lines = tableOf(rows, ["✓", "–"]).map((cells, at) => {
    const line = Object.assign(document.createElement("tr"), { className: rows[at - 1]?.outcome ?? "" });
    line.append(...cells.map((textContent) => Object.assign(document.createElement(at === 0 ? "th" : "td"), { textContent })));
    return line;
  });
  byId("results").replaceChildren(...lines);
  byId("results").hidden = false;
}

/**
 * Writes CSV for Excel. A name that a spreadsheet would run as a formula gets an apostrophe.
 * @param {Row[]} rows
 */
function csvOf(rows) {
  const field = (/** @type {string} */ text) => {
    const safe = /^[=+\-@\t]/.test(text) ? `'${text}` : text;
    return /[",;]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
  };
  return `\ufeff${tableOf(rows, ["1", "0"]).map((cells) => `${cells.map(field).join(",")}\r\n`).join("")}`;
}

async function checkAll() {
  const button = /** @type {HTMLButtonElement} */ (byId("check"));
  const csv = /** @type {HTMLAnchorElement} */ (byId("csv"));
  const rows = readRows(/** @type {HTMLTextAreaElement} */ (byId("links")).value);
  const show = () => showTable(rows);
  button.disabled = csv.hidden = true;
  try {
    for (const [at, row] of rows.entries()) {
      byId("progress").textContent = `${at} / ${rows.length}`;
      show();
      if (row.outcome === "Waiting") await replay(row, show);
    }
    show();
    byId("progress").textContent = `${rows.length} / ${rows.length}`;
    URL.revokeObjectURL(csv.href);
    csv.href = URL.createObjectURL(new Blob([csvOf(rows)], { type: "text/csv" }));
    csv.hidden = false;
  } catch (error) {
    byId("progress").textContent = `${spoken(["엔진을 받지 못했습니다. 연결을 확인하고 다시 누르세요.", "The engine failed to load. Check the connection and try again."])} ${error}`;
  }
  button.disabled = false;
}

document.documentElement.lang = isKorean ? "ko" : "en";
document.documentElement.dataset.theme = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
for (const element of isKorean ? [] : document.querySelectorAll("[data-en]")) element.textContent = element.getAttribute("data-en");
byId("check").addEventListener("click", checkAll);
