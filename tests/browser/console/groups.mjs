// @ts-check
// Groups: the one that is furthest behind and why, a reset with its preview, and 1,000 of them.
import assert from "node:assert/strict";
import { USERS, until } from "../cluster.mjs";

/** @typedef {import("../cluster.mjs").Cluster} Cluster */
/** @typedef {import("./visitor.mjs").Tests} Tests */

const MANY = 1000;

/**
 * @param {Cluster} cluster
 * @param {string} options
 * @param {string[]} groups
 */
const reset = (cluster, options, ...groups) =>
  cluster.tool(`kafka-consumer-groups --reset-offsets --execute ${options}`, { more: groups.flatMap((group) => ["--group", group]) });

/**
 * The committed offsets, by partition.
 * @param {Cluster} cluster
 * @param {string} group
 */
async function offsets(cluster, group) {
  const table = await cluster.tool(`kafka-consumer-groups --describe --group ${group}`);
  return [...table.matchAll(/orders +(\d+) +(\d+)/g)].sort().map((row) => Number(row[2]));
}

/** @param {Cluster} cluster */
export async function seed(cluster) {
  await cluster.tool("kafka-topics --create --topic orders --partitions 3");
  const producer = cluster.kafkajs().producer();
  await producer.connect();
  const order = (/** @type {number} */ id) => ({ partition: id % 3, key: `order-${id}`, value: JSON.stringify({ id, city: ["서울", "부산"][id % 2] }) });
  await producer.send({ topic: "orders", messages: Array.from({ length: 3000 }, (_, id) => order(id)) });
  await producer.disconnect();
  await Promise.all([
    reset(cluster, "--topic orders --to-offset 100", "billing"),
    reset(cluster, "--topic orders --to-offset 990", "배송/<img src=x onerror=alert(1)>", "replay"),
    reset(cluster, "--topic orders --to-latest", "archive"),
    cluster.tool("kafka-share-groups --reset-offsets --execute --group workers --topic orders --to-latest"),
  ]);
  cluster.background("kafka-console-consumer --topic orders --group live --command-property client.id=reader");
  // A lag takes a minute to become a fault; records that were deleted unread are one at once.
  await cluster.tool("kafka-delete-records --offset-json-file", {
    more: [await cluster.file("deleted.json", [JSON.stringify({ version: 1, partitions: [{ topic: "orders", partition: 0, offset: 150 }] })])],
  });
}

/** @type {Tests} */
export const gate = {
  "the group that is furthest behind, and why, within three clicks": async (visitor) => {
    await visitor.open();
    await visitor.click("Groups");
    await visitor.sees(/billing is furthest behind, by 2,[67]\d\d/);
    await visitor.sees("50 records were deleted before the group read them.");
    await visitor.row("배송/<img src=x onerror=alert(1)>", "30").waitFor();
    await visitor.row("workers", "share").waitFor();
    await visitor.click("billing");
    await visitor.row("orders P1", "900").waitFor();
    assert.match(await visitor.row().textContent(), /^orders P0ERR/);
  },

  "a reset of offsets with its preview, within three clicks": async (visitor, cluster) => {
    await visitor.open();
    await visitor.click("Groups");
    await visitor.click(visitor.row("replay").getByRole("button"));
    await visitor.sees("Preview: 2,820 to read again, 0 to skip");
    await visitor.field("Move to").selectOption("shift");
    await visitor.field(/^Offsets on/).fill("-40");
    await visitor.sees("Preview: 120 to read again, 0 to skip");
    assert.match(await visitor.command(), /--group replay --reset-offsets --all-topics --shift-by=-40 --execute/);
    assert.deepEqual(await offsets(cluster, "replay"), [990, 990, 990]);
    await visitor.confirm("Reset");
    assert.deepEqual(await offsets(cluster, "replay"), [950, 950, 950]);
    assert.equal(visitor.clicks, 3);
    const { groups } = await (await visitor.page.request.get(`${cluster.url}console/api/groups`)).json();
    assert.match(JSON.stringify(groups.find((/** @type {object} */ group) => Object.values(group).includes("replay"))), /\b150\b/, "the report is fresh");
  },

  "a user without a right sees the missing ACL": async (visitor, cluster) => {
    const guest = await visitor.other({ user: USERS.guest });
    await guest.open("group", { name: "archive" });
    await guest.sees("User:guest lacks the ACL Describe on the group archive.");
    await cluster.tool("kafka-acls --add --allow-principal User:guest --operation Describe --topic orders");
    await guest.runShown(cluster);
    // `ottla console` remembers a denial for up to a minute.
    await guest.row("orders P0").waitFor();
    await guest.click("Reset offsets");
    await guest.sees("Preview: 2,850 to read again");
    await guest.click("Reset");
    await guest.sees("User:guest lacks the ACL Read on the group archive.");
    await guest.sent(1);
    await guest.leave();
  },
};

/** @type {Tests} */
export const deep = {
  "a group with members shows them, and is not reset": async (visitor) => {
    await visitor.open("group", { name: "live", tab: "members" });
    await visitor.row("reader", "orders: 0, 1, 2").waitFor();
    await visitor.click("Reset offsets");
    await visitor.sees("The group still has members.");
    assert.ok(await visitor.control("Reset").isDisabled());
  },

  "the shown command resets as the preview says, for one partition and a time": async (visitor, cluster) => {
    await visitor.open("group", { name: "replay" });
    await visitor.click("Reset offsets");
    await visitor.field("Topic").selectOption("orders");
    await visitor.field("Partitions").fill("7");
    await visitor.sees("orders has no partition 7.");
    await visitor.field("Partitions").fill("1");
    await visitor.field("Move to").selectOption("time");
    await visitor.field(/^Time/).fill("2020-01-01T09:00");
    await visitor.sees(/Preview: 9\d0 to read again/);
    assert.match(await visitor.command(), /--topic orders:1 --to-datetime 2020-01-01T00:00:00.000Z/);
    await visitor.runShown(cluster);
    assert.equal((await offsets(cluster, "replay"))[1], 0);
  },

  "a share group is reset and deleted by keyboard": async (visitor, cluster) => {
    await visitor.open("groups");
    await visitor.press("workers");
    await visitor.press("Reset offsets");
    await visitor.sees("Preview: 2,850 to read again");
    assert.match(await visitor.command(), /^kafka-share-groups.sh/);
    await visitor.press("Reset");
    await visitor.row("orders P0", "150").waitFor();
    await visitor.sent(1);
    await visitor.press("Delete");
    await visitor.page.keyboard.type("workers\n");
    await visitor.page.waitForURL(/groups$/);
    await visitor.sent(1);
    assert.doesNotMatch(await cluster.tool("kafka-share-groups --list"), /workers/);
  },

  "1,000 groups are listed": async (visitor, cluster) => {
    await reset(cluster, "--topic orders --to-offset 999", ...Array.from({ length: MANY }, (_, number) => `many-${number}`));
    const known = async () => (await (await visitor.page.request.get(`${cluster.url}console/api/groups`)).json()).groups;
    await until("all groups", async () => (await known())?.length > MANY);
    await visitor.openLoaded("schemas");
    const began = Date.now();
    await visitor.click("Groups");
    await visitor.row("many-").waitFor();
    console.log(`    ${MANY} groups were listed after ${Date.now() - began} ms`);
    await visitor.page.getByPlaceholder("Find by name").fill("many-999");
    await visitor.row("many-999").waitFor();
  },
};

/** @type {Tests} */
export const views = {
  groups: async (visitor) => {
    await visitor.open("groups");
    await visitor.row("billing", "ERR").waitFor();
    await visitor.page.locator(".plot .line-2").first().waitFor();
  },
  group: (visitor) => visitor.openLoaded("group", { name: "billing" }),
  "group-members": (visitor) => visitor.openLoaded("group", { name: "live", tab: "members" }),
  "group-reset": async (visitor) => {
    await visitor.open("group", { name: "billing" });
    await visitor.click(/Reset offsets|오프셋 재설정/);
    await visitor.page.locator(".preview").waitFor();
  },
};
