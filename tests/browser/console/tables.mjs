// @ts-check
// The lake: a topic becomes a table, with its line for attaching, and is removed again.
import assert from "node:assert/strict";

/** @typedef {import("./visitor.mjs").Tests} Tests */

const VISITS = Array.from({ length: 1200 }, (_, id) => JSON.stringify({ id, 고객: { 이름: "김민준" } })).join("\n");

/** @param {import("../cluster.mjs").Cluster} cluster */
export async function seed(cluster) {
  for (const topic of ["visits", "visits.eu"]) {
    await cluster.tool(`kafka-topics --create --topic ${topic}`);
    await cluster.tool(`kafka-console-producer --topic ${topic}`, { input: `${VISITS}\nno JSON` });
  }
  await cluster.rest("lake", "POST /tables", { topic: "visits", settings: { mode: "json", errors: "stop" } });
}

/** @type {Tests} */
export const gate = {
  "a topic is added to the lake, and its table is purged": async (visitor, cluster) => {
    await visitor.open("tables");
    await visitor.sees("kafka.visits has stopped");
    await visitor.click("Add a topic");
    await visitor.field("Topic").selectOption("visits.eu");
    await visitor.field("mode").selectOption("json");
    assert.match(await visitor.command(), /^ottla lake add visits.eu .*--mode json/);
    await visitor.confirm("Add");
    await visitor.sees(/^1,200$/);
    await visitor.sees(/ATTACH .*visits_eu/s);
    await visitor.row("고객", "이름").waitFor();

    for (const [typed, stored] of [["86400000", "86400000"], ["", "-1"]]) {
      await visitor.click("Settings");
      await visitor.field("retention.ms").fill(typed);
      await visitor.confirm("Save");
      assert.equal(String((await cluster.rest("lake", "GET /tables/visits.eu")).settings["retention.ms"]), stored);
      await visitor.page.reload();
    }

    await visitor.click("Remove");
    await visitor.field("Also delete the table and its files").check();
    await visitor.field(/^To confirm/).fill("visits.eu");
    await visitor.confirm("Remove");
    const { tables } = await cluster.rest("lake", "GET /tables");
    assert.deepEqual(tables.map((/** @type {{topic: string}} */ table) => table.topic), ["visits"]);
  },
};

/** @type {Tests} */
export const views = {
  tables: async (visitor, cluster) => {
    await cluster.rest("lake", "POST /tables", { topic: "visits.eu", settings: { mode: "json" } });
    await visitor.open("tables");
    await visitor.row("visits.eu", "1,200").waitFor();
  },
  table: (visitor) => visitor.openLoaded("table", { name: "visits.eu" }),
  "table-add": async (visitor) => {
    await visitor.open("tables");
    await visitor.click(/Add a topic|토픽 추가/);
    await visitor.page.locator("dialog select[required]").selectOption("notes");
  },
};
