// @ts-check
// Access: ACLs, users of SCRAM and quotas, each as Kafka's tools and clients then find them.
import assert from "node:assert/strict";
import { USERS, until } from "../cluster.mjs";

/** @typedef {import("./visitor.mjs").Tests} Tests */

/** @param {import("../cluster.mjs").Cluster} cluster */
export async function seed(cluster) {
  const user = "kafka-configs --alter --entity-type users --entity-name lee --add-config";
  await Promise.all([
    cluster.tool("kafka-acls --add --allow-principal User:lee --consumer --topic orders --group billing"),
    cluster.tool("kafka-acls --add --deny-principal User:lee --operation Write --topic pay --resource-pattern-type prefixed"),
    cluster.tool(`${user} SCRAM-SHA-512=[password=lee-secret]`),
    cluster.tool(`${user} producer_byte_rate=1048576,consumer_byte_rate=2097152`),
  ]);
}

/** @type {Tests} */
export const gate = {
  "an ACL is added and removed": async (visitor, cluster) => {
    await visitor.open("access");
    await visitor.click("Add an ACL");
    await visitor.field("Principal").fill("kim");
    await visitor.field("Name").fill("report-");
    await visitor.field("Pattern").selectOption("prefixed");
    await visitor.field("Read").check();
    await visitor.field("Describe").check();
    await visitor.confirm("Add");
    await visitor.click(visitor.row("User:kim", "report-", "Read, Describe").getByRole("button"));
    assert.match(await cluster.tool("kafka-acls --list"), /name=report-, patternType=PREFIXED/);
    await visitor.field(/^To confirm/).fill("User:kim");
    await visitor.confirm("Remove");
    await until("the removal", async () => !(await cluster.tool("kafka-acls --list")).includes("User:kim"));
    await visitor.row("User:lee", "Deny", "pay").waitFor();
  },

  "a user is one row, and a new password or a deletion reaches all her mechanisms": async (visitor, cluster) => {
    const user = "kafka-configs --entity-type users --entity-name choi";
    for (const bits of [256, 512]) await cluster.tool(`${user} --alter --add-config SCRAM-SHA-${bits}=[password=old]`);
    await visitor.open("access", { tab: "users" });
    const row = visitor.row("choi", "SCRAM-SHA-256", "SCRAM-SHA-512");
    await visitor.click(row.getByRole("button", { name: "Password" }));
    await visitor.field("Password").fill("new");
    await visitor.confirm("Save", 2);

    await visitor.click("Add a user");
    await visitor.field("Password").fill("other");
    for (const [name, refusal] of [["choi", "This user exists already"], ["User:choi", "Write only the name"]]) {
      await visitor.field("Name").fill(name);
      await visitor.sees(refusal);
      assert.ok(await visitor.control("Save").isDisabled());
    }
    await visitor.confirm("Cancel", 0);
    await visitor.click(row.getByRole("button", { name: "Delete" }));
    await visitor.field(/^To confirm/).fill("choi");
    await visitor.confirm("Delete", 2);
    await until("the deletion", async () => !(await cluster.tool("kafka-configs --describe --entity-type users")).includes("choi"));
  },
};

/** @type {Tests} */
export const deep = {
  "each list of access names the ACL that it needs": async (visitor) => {
    const guest = await visitor.other({ user: USERS.guest });
    await guest.open("access");
    await guest.sees("User:guest lacks the ACL Describe on the cluster.");
    await guest.click("Quotas");
    await guest.sees("User:guest lacks the ACL DescribeConfigs on the cluster.");
    await guest.leave();
  },

  "a user who is made by keyboard logs in": async (visitor, cluster) => {
    const user = { username: "park", password: "비밀 번호,]" };
    await visitor.open("access", { tab: "users" });
    await visitor.press("Add a user");
    await visitor.page.keyboard.type(user.username);
    await visitor.reach(visitor.field("Password"));
    await visitor.page.keyboard.type(user.password);
    assert.ok(!(await visitor.command()).includes("비밀"));
    await visitor.page.keyboard.press("Enter");
    await visitor.row("park", "SCRAM-SHA-512", "4,096").waitFor();
    await visitor.sent(1);
    const admin = cluster.kafkajs({ mechanism: "scram-sha-512", ...user }).admin();
    await admin.connect();
    await admin.disconnect();
  },

  "a quota is changed by the dialog, and by its command": async (visitor, cluster) => {
    await visitor.open("access", { tab: "quotas" });
    await visitor.click(visitor.row("user lee").getByRole("button"));
    await visitor.field("producer_byte_rate").fill("");
    await visitor.field("request_percentage").fill("12.5");
    await visitor.confirm("Save");
    await visitor.row("user lee", "request_percentage=12.5").filter({ hasNotText: "producer_byte_rate" }).waitFor();
    await visitor.click("Add a quota");
    await visitor.field("Entity").selectOption("ip");
    await visitor.field("ip").fill("10.0.0.7");
    await visitor.field("connection_creation_rate").fill("20");
    await visitor.runShown(cluster);
    await until("the quota", async () => (await cluster.tool("kafka-configs --describe --entity-type ips")).includes("connection_creation_rate=20"));
  },
};

/** @type {Tests} */
export const views = {
  acls: (visitor) => visitor.openLoaded("access"),
  "acl-add": async (visitor) => {
    await visitor.openLoaded("access");
    await visitor.click(/Add an ACL|ACL 추가/);
  },
  users: (visitor) => visitor.openLoaded("access", { tab: "users" }),
  quotas: (visitor) => visitor.openLoaded("access", { tab: "quotas" }),
  "quota-add": async (visitor) => {
    await visitor.openLoaded("access", { tab: "quotas" });
    await visitor.click(/Add a quota|쿼터 추가/);
  },
};
