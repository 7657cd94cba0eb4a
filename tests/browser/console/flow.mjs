// @ts-check
// The flow and the demo, and the jobs around a topic's records.
import assert from "node:assert/strict";
import { USERS, until } from "../cluster.mjs";

/** @typedef {import("./visitor.mjs").Tests} Tests */
/** @typedef {import("../cluster.mjs").Cluster} Cluster */

const AMOUNT = { type: "bytes", logicalType: "decimal", precision: 7, scale: 2 };
const FIELDS = [{ name: "amount", type: AMOUNT }, { name: "coupon", type: ["null", "string"] }];

/** @param {Cluster} cluster */
export async function seed(cluster) {
  for (const topic of ["tickets", "refunds"]) {
    await cluster.tool(`kafka-topics --create --topic ${topic} --replica-assignment ${cluster.nodes.length > 1 ? "2,3" : "1"}`);
    await cluster.tool(`kafka-consumer-groups --group ushers --topic ${topic} --reset-offsets --to-earliest --execute`);
  }
  await cluster.tool("kafka-console-producer --topic tickets --command-property client.id=box-office", { input: String.raw`{"city": "\uc11c\uc6b8"}` });
  await cluster.rest("registry", "POST /subjects/refunds-value/versions", { schema: JSON.stringify({ type: "record", name: "Refund", fields: FIELDS }) });
}

/** @type {(cluster: Cluster, ...words: string[]) => Promise<string>} */
const demo = (cluster, ...words) => cluster.ottla(["demo", "--url", cluster.url, "--user", "admin", "--password", USERS.admin.password, ...words]);

/** @param {Cluster} cluster */
async function leftOfDemo(cluster) {
  const lists = [cluster.tool("kafka-topics --list"), cluster.tool("kafka-groups --list"), cluster.rest("lake", "GET /tables"),
    cluster.rest("connect", "GET /connectors"), cluster.rest("registry", "GET /subjects?deleted=true")];
  return JSON.stringify(await Promise.all(lists)).match(/[\w-]*ottla.demo[\w-]*/gi);
}

/** Before any topic is made. @type {Tests} */
export const first = {
  "one click leads from an empty console to a moving flow, which is removed again": async (visitor, cluster) => {
    await visitor.open();
    await visitor.sees(cluster.parts.registry);
    await visitor.click("Start the demo");
    await visitor.sent(1);
    await visitor.page.locator("svg.minor .edge.moving").nth(4).waitFor({ state: "attached" });
    // A part that answers late is drawn as its groups and producers until the next picture.
    const nouns = () => visitor.page.locator("svg.minor .noun").allTextContents();
    await until("the demo's six nodes", async () => (await nouns()).join() === "topic,topic,query,source,sink,table");
    await until("rows in the lake", async () => (await cluster.rest("lake", "GET /tables/ottla_demo_sales")).rows);
    await visitor.click("Ask in SQL");
    await visitor.click("Run");
    await visitor.row("서울").waitFor();
    await visitor.open("topic", { name: "ottla_demo_sales" });
    await visitor.sees("last value of each key");
    // The first window may be too short to have every product.
    await visitor.row(/[a-z]+ @ \d\d:\d\d:\d0/).waitFor();
    await visitor.click("Addresses");
    await visitor.sees(cluster.parts.registry);
    await visitor.open("flow");
    await demo(cluster);
    const sql = (/** @type {string} */ ksql) => cluster.rest("sql", "POST /ksql", { ksql });
    for (const rest of ["AS SELECT * FROM ottla_demo_orders", "WITH (KAFKA_TOPIC='ottla_demo_orders', VALUE_FORMAT='AVRO')"]) {
      await sql(`CREATE STREAM mine ${rest};`);
      await assert.rejects(demo(cluster, "--remove"), /nothing is removed, since mine/);
      await sql(`DESCRIBE ottla_demo_sales; DROP STREAM mine ${rest.startsWith("AS") ? "DELETE TOPIC" : ""};`);
    }
    await cluster.rest("connect", "DELETE /connectors/ottla-demo-shop");
    await visitor.page.reload();
    await visitor.click("Remove the demo");
    const { promise: isLetGo, resolve: letGo } = Promise.withResolvers();
    await visitor.page.route("**/api/demo", (/** @type {any} */ route) => isLetGo.then(() => route.continue()));
    await visitor.click("Remove");
    await visitor.sees("Working…");
    assert.ok(await visitor.control("Cancel").isDisabled());
    for (const key of ["Escape", "Escape"]) await visitor.page.keyboard.press(key);
    await visitor.page.locator("dialog[open]").waitFor();
    letGo(null);
    await visitor.closed();
    await visitor.sees("The demo is removed.");
    await until("the demo's end", async () => !(await leftOfDemo(cluster)));

    await demo(cluster);
    await cluster.rest("lake", "DELETE /tables/ottla_demo_sales?purge=true");
    await sql("DROP TABLE ottla_demo_sales;");
    assert.match(await demo(cluster, "--remove"), /has left ottla_demo_sales/);
    for (const permanent of [false, true]) await cluster.rest("registry", `DELETE /subjects/ottla_demo_sales-value?permanent=${permanent}`);
    await assert.rejects(demo(cluster), /one of its names is taken/);
    assert.match(await demo(cluster, "--remove"), /no demo/);
    await cluster.tool("kafka-topics --delete --topic ottla_demo_sales");
  },
};

/** @type {Tests} */
export const gate = {
  "a topic names its neighbours to those who may see them, and is emptied": async (visitor, cluster) => {
    await visitor.open("flow", { name: "tickets" });
    await visitor.sees(cluster.nodes.length > 1 ? /^box-office$/ : "Apache Kafka does not tell who writes");
    await cluster.tool("kafka-acls --add --allow-principal User:guest --operation Describe --topic tickets");
    const guest = await visitor.other({ user: USERS.guest });
    await guest.open("flow");
    await guest.sees(/^tickets$/);
    assert.doesNotMatch(await guest.page.locator("main").textContent(), /box-office|ushers|refunds/);
    await guest.leave();
    await cluster.tool("kafka-acls --remove --force --topic tickets");

    await visitor.open("topic", { name: "tickets", q: "서울" });
    await visitor.row("서울").waitFor();
    await visitor.click("Settings");
    await visitor.click("Empty topic");
    await visitor.page.locator("dialog", { hasText: "ushers" }).waitFor();
    await visitor.field(/^To confirm/).fill("tickets");
    const shown = await visitor.command();
    // Each leader gets one request.
    await visitor.confirm("Empty", Math.min(2, cluster.nodes.length));
    assert.match(await cluster.tool("kafka-get-offsets --topic tickets --time earliest"), /:1$/m);
    await cluster.shell(shown);
  },

  "a record is written by its topic's schema": async (visitor) => {
    await visitor.open("topic", { name: "refunds" });
    await visitor.click("Produce");
    await visitor.sees("refunds-value v1");
    const template = await until("the template", () => visitor.field("Value").inputValue());
    assert.deepEqual(JSON.parse(template), { amount: 0, coupon: "" });
    await visitor.field("Value").fill('{"amount": 1.234, "coupon": null}');
    await visitor.sees("decimal(7, 2)");
    await visitor.field("Value").fill('{"amount": 153.6, "coupon": "WELCOME"}');
    await visitor.confirm("Send");
    await visitor.row('{"amount":153.60,"coupon":"WELCOME"}').waitFor();
  },

  "commits are readable, and stale ones are dropped": async (visitor, cluster) => {
    await visitor.open("topic", { name: "__consumer_offsets", in: "field", q: "key.group = ushers and offset = 0" });
    await visitor.row('"topic":"refunds"').waitFor();
    await visitor.open("group", { name: "ushers" });
    await visitor.click("Delete the offsets of tickets");
    await visitor.field(/^To confirm/).fill("tickets");
    await visitor.confirm("Delete");
    assert.deepEqual([...new Set((await cluster.tool("kafka-consumer-groups --describe --group ushers")).match(/tickets|refunds/g))], ["refunds"]);
    await cluster.tool("kafka-consumer-groups --delete --group ushers");
  },

  "a broker's configuration is changed, and its secrets are hidden": async (visitor) => {
    await visitor.open();
    await visitor.click("broker 1");
    await visitor.sees("[hidden]");
    await visitor.field("Find in: Settings").fill("log.cleaner.backoff.ms");
    await visitor.row("File").getByRole("button").click();
    await visitor.field("Value").fill("201");
    await visitor.confirm("Save");
    await visitor.row("201", "Broker").waitFor();
  },
};

/** @type {Tests} */
export const views = {
  flow: async (visitor, cluster) => {
    await demo(cluster);
    await visitor.open("flow", { name: "ottla_demo_orders" });
    await visitor.page.locator("svg.minor:has(.moving) .node.warn").waitFor();
  },
  "flow-whole": (visitor) => visitor.openLoaded("flow"),
  "flow-broker": (visitor) => visitor.openLoaded("broker", { name: "1" }),
  "flow-produce": async (visitor) => {
    await visitor.open("topic", { name: "ottla_demo_orders" });
    await visitor.page.locator(".page-head .go").click();
    await visitor.sees("-value v1");
  },
};
