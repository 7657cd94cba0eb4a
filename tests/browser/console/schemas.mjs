// @ts-check
// Schemas: a new version is judged before it is registered, and its difference is shown.
import assert from "node:assert/strict";

/** @typedef {import("./visitor.mjs").Tests} Tests */

const ITEM = { name: "item", type: "string", doc: "상품" };
const SIZE = { name: "size", type: "int" };

/** @param {object[]} fields */
const record = (...fields) => JSON.stringify({ type: "record", name: "Order", fields });

/** @param {import("../cluster.mjs").Cluster} cluster */
export async function seed(cluster) {
  for (const schema of [record(ITEM), record(ITEM, { name: "note", type: ["null", "string"], default: null })]) {
    await cluster.rest("registry", "POST /subjects/purchases-value/versions", { schema });
  }
  await cluster.rest("registry", "POST /subjects/money/versions", { schemaType: "PROTOBUF", schema: 'syntax = "proto3"; message Money { int64 won = 1; }' });
}

/** @type {Tests} */
export const gate = {
  "an incompatible schema is explained, and a compatible one shows its difference": async (visitor, cluster) => {
    await visitor.open("schemas");
    await visitor.click("purchases-value");
    await visitor.click("New version");
    await visitor.field("Schema").fill(record(ITEM, SIZE));
    await visitor.sees(/Not compatible.\s+The field 'size'/);
    await visitor.field("Schema").fill(record(ITEM, { ...SIZE, default: 0 }));
    await visitor.sees(/^Compatible$/);
    await visitor.confirm("Register");
    await visitor.sees("Changes from v2 to v3");
    assert.match((await visitor.page.locator("ins").allTextContents()).join(), /"size"/);
    assert.match((await visitor.page.locator("del").allTextContents()).join(), /"note"/);
    assert.deepEqual(await cluster.rest("registry", "GET /subjects/purchases-value/versions"), [1, 2, 3]);
  },
};

/** @type {Tests} */
export const deep = {
  "a subject is made, configured and deleted by keyboard": async (visitor, cluster) => {
    const { keyboard } = visitor.page;
    await visitor.open("schemas");
    await visitor.press("Register a schema");
    await keyboard.type("주문/키");
    await visitor.reach(visitor.field("Schema"));
    await keyboard.type('"long"');
    await visitor.press("Register");
    await visitor.page.waitForURL(/subject\?/);
    await visitor.sent(1);
    await visitor.sees("BACKWARD");
    await visitor.press("Compatibility");
    await keyboard.type("NONE");
    await visitor.press("Save");
    await visitor.closed();
    assert.deepEqual(await cluster.rest("registry", `GET /config/${encodeURIComponent("주문/키")}`), { compatibilityLevel: "NONE" });
    await visitor.press("Delete");
    await keyboard.type("주문/키\n");
    await visitor.page.waitForURL(/schemas$/);
    await visitor.sent(1);
    assert.ok(!(await cluster.rest("registry", "GET /subjects")).includes("주문/키"));
  },
};

/** @type {Tests} */
export const views = {
  schemas: (visitor) => visitor.openLoaded("schemas"),
  subject: (visitor) => visitor.openLoaded("subject", { name: "purchases-value" }),
  "subject-register": async (visitor) => {
    await visitor.open("subject", { name: "purchases-value" });
    await visitor.click(/New version|새 버전/);
    await visitor.page.locator("dialog textarea").fill(record(ITEM, SIZE));
    await visitor.page.locator("dialog .problem").waitFor();
  },
};
