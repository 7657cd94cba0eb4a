// @ts-check
// Connect: the cause of a failed task, a new connector from its form, and secrets.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { USERS, until } from "../cluster.mjs";

/** @typedef {import("../cluster.mjs").Cluster} Cluster */
/** @typedef {import("./visitor.mjs").Tests} Tests */

const STRINGS = "org.apache.kafka.connect.storage.StringConverter";
const SECRET = "hunter2-secret";

/**
 * @param {Cluster} cluster
 * @param {string} file
 * @param {string} text
 */
const holds = (cluster, file, text) => until(`${text} in ${file}`, async () => (await readFile(join(cluster.place, file), "utf8").catch(() => "")).includes(text));

/** @param {Cluster} cluster */
export async function seed(cluster) {
  await cluster.tool("kafka-topics --create --topic notes");
  await cluster.tool("kafka-console-producer --topic notes", { input: "plain words\n" });
  const sink = { "connector.class": "FileStreamSink", topics: "notes" };
  await cluster.rest("connect", "PUT /connectors/archive/config", { ...sink, file: join(cluster.place, "archive.txt"), "value.converter": STRINGS });
  await cluster.rest("connect", "PUT /connectors/notes-to-file/config", { ...sink, file: join(cluster.place, "notes.txt"), "api.key": SECRET });
}

/** @type {Tests} */
export const gate = {
  "the cause of a failed task within three clicks, and its mending in the form": async (visitor, cluster) => {
    await visitor.open();
    await visitor.click("Connect");
    await visitor.sees("notes-to-file has failed");
    await visitor.click("notes-to-file");
    await visitor.page.locator(".block").getByText("The key to change is value.converter.").waitFor();
    await visitor.row("api.key", "[hidden]").waitFor();

    await visitor.click("Edit");
    await visitor.field("value.converter").selectOption(STRINGS);
    await visitor.click("Save");
    await visitor.row("Task 0", "RUNNING").waitFor();
    await holds(cluster, "notes.txt", "plain words");
    await visitor.sent(1);
  },

  "a new connector within three clicks": async (visitor, cluster) => {
    await visitor.open();
    await visitor.click("Connect");
    await visitor.click("FileStreamSinkConnector");
    await visitor.field("name").fill("복사 1");
    await visitor.field("tasks.max").fill("many");
    await visitor.field("topics").fill("notes");
    await visitor.sees(/Invalid value many/);
    await visitor.field("tasks.max").fill("");
    await visitor.field("file").fill(join(cluster.place, "copy.txt"));
    await visitor.field("value.converter").selectOption(STRINGS);
    assert.match(await visitor.command(), /^curl -X POST .*"topics":"notes"/);
    await visitor.click("Create");
    await visitor.row("Task 0", "RUNNING").waitFor();
    await holds(cluster, "copy.txt", "plain words");
    await visitor.sent(1);
    assert.equal(visitor.clicks, 3);
  },

  "a form gives an empty value, and does not bring a deleted connector back": async (visitor, cluster) => {
    const config = { "connector.class": "FileStreamSink", topics: "notes", file: join(cluster.place, "brief.txt"), "value.converter": STRINGS, note: "text" };
    await cluster.rest("connect", "PUT /connectors/brief/config", config);
    await visitor.open("connector-form", { name: "brief" });
    await visitor.page.getByText("Add other keys, or paste a file").click();
    await visitor.field("Properties or JSON").fill("note=");
    await visitor.click("Add to the form");
    await visitor.click("Save");
    await visitor.row("Task 0").waitFor();
    await visitor.sent(1);
    assert.equal((await cluster.rest("connect", "GET /connectors/brief/config")).note, "");

    await visitor.click("Edit");
    await visitor.field("topics").waitFor();
    await cluster.rest("connect", "DELETE /connectors/brief");
    await visitor.click("Save");
    await visitor.sees("This connector has been deleted meanwhile.");
    assert.ok(!(await cluster.rest("connect", "GET /connectors")).includes("brief"));
  },
};

/** @type {Tests} */
export const deep = {
  "a pasted file fills the form, and its password is never shown": async (visitor) => {
    await visitor.open("connector-form", { class: "JdbcSinkConnector" });
    await visitor.page.getByText("Add other keys, or paste a file").click();
    await visitor.field("Properties or JSON").fill(JSON.stringify({ name: "db", config: { "connection.password": SECRET, "value.converter.schemas.enable": false } }));
    await visitor.click("Add to the form");
    await visitor.field("value.converter.schemas.enable").waitFor();
    assert.equal(await visitor.field("connection.password").getAttribute("type"), "password");
    assert.equal(await visitor.field("connection.password").inputValue(), SECRET);
    assert.ok(!(await visitor.page.locator("main").textContent()).includes(SECRET));
  },

  "a connector is paused, resumed, restarted and deleted by keyboard": async (visitor, cluster) => {
    await visitor.open("connector", { name: "archive" });
    for (const [verb, state] of [["Pause", "PAUSED"], ["Resume", "RUNNING"], ["Restart", "RUNNING"]]) {
      await visitor.press(verb);
      await visitor.press(verb);
      await visitor.closed();
      await visitor.row("Task 0", state).waitFor();
    }
    await visitor.press("Delete");
    await visitor.page.keyboard.type("archive\n");
    await visitor.page.waitForURL(/connect$/);
    await visitor.sent(1);
    assert.ok(!(await cluster.rest("connect", "GET /connectors")).includes("archive"));
  },

  "Connect names the right that a user lacks": async (visitor) => {
    const guest = await visitor.other({ user: USERS.guest });
    await guest.open("connect");
    await guest.sees("User:guest lacks the ACL Describe on the cluster.");
    await guest.leave();
  },
};

/** @type {Tests} */
export const views = {
  connect: async (visitor) => {
    await visitor.openLoaded("connect");
    await visitor.row("FAILED").waitFor();
  },
  connector: (visitor) => visitor.openLoaded("connector", { name: "notes-to-file" }),
  "connector-form": (visitor) => visitor.openLoaded("connector-form", { class: "JdbcSinkConnector" }),
};
