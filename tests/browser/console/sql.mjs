// @ts-check
// SQL: exact values, rows as they arrive, errors by the editor's lines, and running queries.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";

/** @typedef {import("./visitor.mjs").Tests} Tests */

const PAYMENTS = ['{"id":9223372036854775807,"memo":"=1+1"}', '{"id":2,"memo":"<img src=x onerror=alert(1)>"}', '{"id":3,"memo":null}', '{"id":4,"memo":""}'];
const ALL = "SELECT * FROM payments;";

/**
 * @param {import("./visitor.mjs").Visitor} visitor
 * @param {string} script
 */
async function run(visitor, script) {
  await visitor.page.locator("textarea").fill(script);
  await visitor.page.keyboard.press("Control+Enter");
}

/** @param {import("../cluster.mjs").Cluster} cluster */
export async function seed(cluster) {
  await cluster.tool("kafka-topics --create --topic payments");
  await cluster.tool("kafka-console-producer --topic payments", { input: [...PAYMENTS, "no JSON"].join("\n") });
  const ksql = `CREATE STREAM paid (id BIGINT, memo STRING) WITH (KAFKA_TOPIC='payments', VALUE_FORMAT='JSON');
    CREATE TABLE memos AS SELECT memo, COUNT(*) AS n FROM paid GROUP BY memo;`;
  await cluster.rest("sql", "POST /ksql", { ksql });
}

/** @type {Tests} */
export const gate = {
  "SQL's results show and export as what they are": async (visitor) => {
    await visitor.open("sql", { q: ALL });
    await visitor.click("Run");
    await visitor.sees("4 rows");
    await visitor.sees(/1 record could not be read/);
    const cells = await visitor.page.locator(".results td").allTextContents();
    assert.deepEqual(cells, ["9223372036854775807", "=1+1", "2", "<img src=x onerror=alert(1)>", "3", "null", "4", ""]);
    const [download] = await Promise.all([visitor.page.waitForEvent("download"), visitor.click("CSV")]);
    const lines = (await readFile(await download.path(), "utf8")).split("\r\n");
    assert.deepEqual([lines[1], lines[3], lines[4]], [`9223372036854775807,"'=1+1"`, "3,", '4,""']);
  },

  "Ctrl Enter runs a statement once, and another language keeps its result": async (visitor, cluster) => {
    await cluster.rest("sql", "POST /ksql", { ksql: "CREATE STREAM tips (id INT) WITH (KAFKA_TOPIC='tips', VALUE_FORMAT='JSON', PARTITIONS=1);" });
    await visitor.open("sql");
    await visitor.page.locator(".cm-content").fill("INSERT INTO tips VALUES (1); SELECT * FROM tips;");
    await visitor.page.keyboard.press("Control+Enter");
    await visitor.sees(/^1 row/);
    await visitor.sent(1);
    await visitor.click("한국어");
    await visitor.control("실행").waitFor();
    assert.deepEqual(await visitor.page.locator(".results td").allTextContents(), ["1"]);
    assert.match(await visitor.page.locator(".cm-content").innerText(), /^INSERT INTO tips/);
  },

  "a double click runs or stops a script once": async (visitor, cluster) => {
    await cluster.rest("sql", "POST /ksql", { ksql: "CREATE STREAM taps (id INT) WITH (KAFKA_TOPIC='taps', VALUE_FORMAT='JSON', PARTITIONS=1);" });
    await visitor.open("sql", { q: "INSERT INTO taps VALUES (1); INSERT INTO taps VALUES (2); PRINT taps FROM BEGINNING; SHOW TABLES;" });
    await visitor.control("Run").dblclick({ delay: 60 });
    await visitor.sees("Running · 2 rows");
    await visitor.control("Stop").dblclick({ delay: 60 });
    await visitor.sees("Stopped · 2 rows");
    await visitor.sees("The script has ended with 1 statement not run.");
    await visitor.sent(2);
  },
};

/** @type {Tests} */
export const deep = {
  "a push query shows rows as they arrive, until it is stopped": async (visitor, cluster) => {
    await visitor.open("sql");
    await run(visitor, "SET 'auto.offset.reset' = 'earliest';\nSELECT id, memo FROM paid EMIT CHANGES");
    await visitor.sees("Running · 4 rows");
    await cluster.tool("kafka-console-producer --topic payments", { input: '{"id":5,"memo":"방금"}' });
    await visitor.sees("Running · 5 rows");
    assert.equal(await visitor.row().textContent(), "5방금");
    await visitor.click("Stop");
    await visitor.sees("Stopped · 5 rows");
  },

  "an error names the editor's line, and ends the script": async (visitor) => {
    await visitor.open("sql");
    await run(visitor, "DESCRIBE paid;\n\nSELECT * FRO paid;\nSHOW TABLES;");
    await visitor.row("MEMO", "STRING").waitFor();
    await visitor.sees(/line 3:10: .* Did you mean FROM/);
    assert.equal(await visitor.page.locator(".output").count(), 2);
  },

  "a running query is paused, resumed and terminated by keyboard": async (visitor) => {
    await visitor.open("sql");
    await visitor.press("Running queries");
    for (const [verb, state] of [["Pause", "PAUSED"], ["Resume", "RUNNING"]]) {
      await visitor.press(verb);
      await visitor.press(verb);
      await visitor.closed();
      await visitor.row("CTAS_MEMOS", state).waitFor();
    }
    const id = await visitor.row("CTAS_MEMOS").getByRole("link").textContent();
    await visitor.press("Terminate");
    await visitor.page.keyboard.type(`${id}\n`);
    await visitor.sees("No query is running.");
    await visitor.sent(1);
  },
};

/** @type {Tests} */
export const views = {
  sql: async (visitor) => {
    await visitor.open("sql");
    await run(visitor, `${ALL}\nSELECT * FRO paid;`);
    await visitor.page.locator(".problem").waitFor();
  },
  "sql-queries": (visitor) => visitor.openLoaded("sql", { tab: "queries" }),
};
