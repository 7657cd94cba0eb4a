// @ts-check
// The cluster, topics and records: finding, paging, reading odd bytes, writing and exporting.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { USERS, until } from "../cluster.mjs";

/** @typedef {import("../cluster.mjs").Cluster} Cluster */
/** @typedef {import("./visitor.mjs").Visitor} Visitor */
/** @typedef {import("./visitor.mjs").Tests} Tests */

const MANY = 5000;
const ACCOUNTS = 240;
const LONG = "9223372036854775807";
const IMAGE = "<img src=x onerror=alert(1)>";
const ODD = [
  { key: "long", value: `{"id":${LONG},"price":0.10}` },
  { key: "tombstone", value: null },
  { key: "", value: "" },
  { key: Buffer.from([0xff, 0xfe]), value: Buffer.from([0x89, 0x50, 0, 0xc3]), headers: { trace: Buffer.from([0xfe]) } },
  { key: "=1+1", value: IMAGE, headers: { 출처: "웹" } },
  { key: null, value: "null" },
  { key: "bidi", value: "a\u202Eb\u001B[2J\nc" },
];

/** @param {number} count */
const numbers = (count) => Array.from({ length: count }, (_, number) => number);

/**
 * @param {Cluster} cluster
 * @param {string} topic
 * @param {object[]} messages
 * @param {object} [options]
 */
async function send(cluster, topic, messages, options = {}) {
  const producer = cluster.kafkajs().producer();
  await producer.connect();
  await producer.send({ topic, messages, ...options });
  await producer.disconnect();
}

/**
 * Each account is written twice in committed transactions, and after each time in an aborted one.
 * @param {Cluster} cluster
 */
async function seedLedger(cluster) {
  const settings = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.001"];
  await cluster.tool(`kafka-topics --create --topic ledger --partitions 3 --config ${settings.join(" --config ")}`);
  const producer = cluster.kafkajs().producer({ transactionalId: "ledger", idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  for (const value of ["old", "aborted", "kept", "aborted"]) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: "ledger", messages: numbers(ACCOUNTS).map((id) => ({ partition: id % 3, key: `account-${id}`, value })) });
    await (value === "aborted" ? transaction.abort() : transaction.commit());
  }
  await producer.disconnect();
  // The cleaner leaves the active segment alone, and a later timestamp begins a new one.
  await send(cluster, "ledger", numbers(3).map((partition) => ({ partition, key: `end-${partition}`, value: "kept", timestamp: Date.now() + 1000 })));
}

/**
 * A record of each format of the registry. Those of Avro and Protobuf have a reference.
 * @param {Cluster} cluster
 */
async function seedTyped(cluster) {
  /** @param {string} subject @param {object} body @param {(number | Buffer)[]} payload */
  const framed = async (subject, body, ...payload) => {
    const prefix = Buffer.alloc(5);
    prefix.writeInt32BE((await cluster.rest("registry", `POST /subjects/${subject}/versions`, body)).id, 1);
    return { value: Buffer.concat([prefix, ...payload.map((part) => (typeof part === "number" ? Buffer.of(part) : part))]) };
  };
  /** @param {string} name @param {object[]} fields */
  const record = (name, ...fields) => JSON.stringify({ type: "record", name, fields });
  await framed("typed-city", { schema: record("City", { name: "name", type: "string" }) });
  await framed("typed-point", { schemaType: "PROTOBUF", schema: 'syntax = "proto3"; message Point { int32 x = 1; }' });
  const avro = { schema: record("Trip", { name: "id", type: "long" }, { name: "to", type: "City" }), references: [{ name: "City", subject: "typed-city", version: 1 }] };
  const protobuf = {
    schemaType: "PROTOBUF",
    schema: 'syntax = "proto3"; import "point.proto"; message Other {} message Place { Point at = 1; }',
    references: [{ name: "point.proto", subject: "typed-point", version: 1 }],
  };
  await cluster.tool("kafka-topics --create --topic typed --partitions 1");
  await send(cluster, "typed", [
    await framed("typed-avro", avro, Buffer.from("feffffffffffffffff01", "hex"), 12, Buffer.from("서울")),
    await framed("typed-protobuf", protobuf, 2, 2, 0x0a, 2, 0x08, 42),
    await framed("typed-json", { schemaType: "JSON", schema: '{"type":"object"}' }, Buffer.from('{"plain":true}')),
    { value: Buffer.from("007fffffff01", "hex") },
  ]);
}

/** @param {Cluster} cluster */
export async function seed(cluster) {
  await cluster.tool("kafka-topics --create --topic odd --partitions 1");
  await cluster.tool("kafka-topics --create --topic clicks --partitions 4 --config retention.ms=-1");
  const began = Date.UTC(2026, 0, 1);
  const click = (/** @type {number} */ id) => ({
    partition: id % 4,
    timestamp: began + id * 1000,
    key: `user-${id}`,
    value: JSON.stringify({ page: ["/", "/장바구니", "/checkout"][id % 3], ms: id }),
  });
  const GZIP = 1;
  await Promise.all([send(cluster, "odd", ODD), send(cluster, "clicks", numbers(2000).map(click), { compression: GZIP }), seedLedger(cluster), seedTyped(cluster)]);
}

/**
 * The place, key and value of each record, once the page is complete.
 * @param {Visitor} visitor
 * @returns {Promise<string[][]>}
 */
async function records(visitor) {
  await visitor.drawn();
  await visitor.page.locator(".scan:not(:has(.loading, progress))").waitFor();
  await visitor.drawn();
  return visitor.page.locator("main tbody tr").evaluateAll((/** @type {Element[]} */ rows) => rows.map((row) => [...row.children].slice(2).map((cell) => cell.textContent)));
}

/**
 * Follows "Next page" to the end.
 * @param {Visitor} visitor
 */
async function allPages(visitor) {
  const rows = await records(visitor);
  while (await visitor.control("Next page").count()) {
    await visitor.click("Next page");
    rows.push(...(await records(visitor)));
  }
  return rows;
}

/**
 * @param {Visitor} visitor
 * @param {string} format
 */
async function exported(visitor, format, which = "shown") {
  await visitor.click("Export");
  await visitor.field("Which records").selectOption(which);
  await visitor.field("File format").selectOption(format);
  const [download] = await Promise.all([visitor.page.waitForEvent("download"), visitor.click("Save")]);
  await visitor.confirm("Close", 0);
  return readFile(await download.path(), "utf8");
}

/** @param {string} file */
const jsonLines = (file) => file.trimEnd().split("\n").map((line) => JSON.parse(line));

/** @type {Tests} */
export const gate = {
  async "a record is found by its key within three clicks"(visitor) {
    await visitor.open();
    await visitor.click("Topics");
    await visitor.click("clicks");
    // The search field is set from the address just after it is first drawn.
    await records(visitor);
    await visitor.field("Search for").fill("user-1234");
    await visitor.page.keyboard.press("Enter");
    await visitor.sees("Searched 2,000 of 2,000 offsets");
    assert.deepEqual(await records(visitor), [["P2 · 308", "user-1234", '{"page":"/장바구니","ms":1234}']]);
    await visitor.click(/1234/);
    await visitor.sees("Partition 2 · offset 308");
    assert.equal(visitor.clicks, 3);
  },

  async "records come newest first, or from an offset or a time"(visitor) {
    const keys = async () => (await records(visitor)).map(([, key]) => key);
    await visitor.open("topic", { name: "clicks" });
    assert.deepEqual(await keys(), numbers(100).map((at) => `user-${1999 - at}`));
    await visitor.field("From").selectOption("time");
    await visitor.field("Time").fill("2026-01-01T09:10:05");
    await visitor.click("Search");
    assert.deepEqual(await keys(), numbers(100).map((at) => `user-${605 + at}`));
    await visitor.open("topic", { name: "clicks", partition: "1", offset: "498" });
    assert.deepEqual(await keys(), ["user-1993", "user-1997"]);
    await visitor.open("topic", { name: "clicks", in: "field", q: "ms < 2" });
    assert.deepEqual(await keys(), ["user-1", "user-0"]);
    await visitor.open("topic", { name: "absent" });
    await visitor.sees("There is no topic absent.");
  },

  async "odd records show and export as what they are"(visitor) {
    await visitor.open("topic", { name: "odd", from: "oldest" });
    assert.deepEqual((await records(visitor)).map((row) => row.slice(1)), [
      ["long", ODD[0].value],
      ["tombstone", "null"],
      ["empty", "empty"],
      ["hex ff fe", "hex 89 50 00 c3"],
      ["=1+1", IMAGE],
      ["null", "null"],
      ["bidi", String.raw`a\u202Eb\u001B[2J\nc`],
    ]);
    const marks = (/** @type {string} */ place) => visitor.row(place).locator(".value .mark").count();
    assert.deepEqual([await marks("P0 · 1"), await marks("P0 · 5"), await visitor.page.locator("img").count()], [1, 0, 0]);
    await visitor.press(/price/);
    assert.match(await visitor.page.locator("dialog pre").last().textContent(), new RegExp(`"id" ?: ${LONG},\\n +"price" ?: 0.10`));
    await visitor.page.keyboard.press("Escape");

    const lines = jsonLines(await exported(visitor, "jsonl"));
    assert.deepEqual(lines.map(({ value }) => value), [ODD[0].value, null, "", undefined, IMAGE, "null", ODD[6].value]);
    assert.deepEqual([lines[3].value_base64, lines[3].headers], ["iVAAww==", [{ key: "trace", value_base64: "/g==" }]]);
    const csv = await exported(visitor, "csv");
    assert.ok(csv.startsWith("\uFEFF"));
    for (const cells of [`""id"":${LONG},`, '"tombstone",,', 'Z","","",', `"'=1+1","${IMAGE}"`]) assert.ok(csv.includes(cells), cells);
  },

  async "records of the registry's formats are decoded and searched"(visitor) {
    await visitor.open("topic", { name: "typed", from: "oldest" });
    const values = [`{"id":${LONG},"to":{"name":"서울"}}`, '{"at":{"x":42}}', '{"plain":true}', "hex 00 7f ff ff ff 01"];
    assert.deepEqual((await records(visitor)).map((row) => row[2]), values);
    await visitor.click(/7f ff/);
    await visitor.sees(/Schema 2147483647: .*not found/);
    await visitor.open("topic", { name: "typed", in: "field", q: "to.name = 서울" });
    assert.equal((await records(visitor)).length, 1);
  },

  async "a topic is created, written to, changed and deleted by keyboard"(visitor, cluster) {
    await visitor.open("topics");
    await visitor.press("Create topic");
    await visitor.page.keyboard.type("made.here");
    await visitor.page.keyboard.press("Tab");
    await visitor.page.keyboard.type("2");
    assert.match(await visitor.command(), /^kafka-topics.sh .* --create --topic made.here --partitions 2/);
    await visitor.page.keyboard.press("Enter");
    await visitor.sees("There are no records here.");
    await visitor.sent(1);

    await visitor.field("From").selectOption("live");
    await visitor.sees("Waiting for new records.");
    await visitor.press("Produce");
    await visitor.page.keyboard.type("열쇠");
    await visitor.press("Add a header");
    await visitor.field("Header 1").fill("why");
    await visitor.field("Value 1 as").selectOption("null");
    // The command lacks the record until the registry has answered, which enables the button.
    await visitor.reach(visitor.control("Send"));
    await visitor.runShown(cluster);
    await visitor.press("Send");
    await visitor.sees("2 records");
    await visitor.sent(1);
    const [mine, shown] = jsonLines(await exported(visitor, "jsonl")).map(({ partition, key, value, headers }) => ({ partition, key, value, headers }));
    assert.deepEqual(mine, { partition: shown.partition, key: "열쇠", value: "", headers: [{ key: "why", value: null }] });
    assert.deepEqual(shown, mine);

    await visitor.press("Settings");
    await visitor.page.getByPlaceholder("Find by name").fill("cleanup.policy");
    await visitor.press("Edit");
    await visitor.field("Value").fill("nonsense");
    await visitor.press("Save");
    await visitor.sees("INVALID_CONFIG");
    await visitor.sent(1);
    await visitor.field("Value").fill("compact,delete");
    await visitor.press("Save");
    await visitor.row("compact,delete", "This topic").waitFor();
    await visitor.sent(1);
    await visitor.press("Add partitions");
    await visitor.confirm("Add");
    await until("a third partition", async () => /PartitionCount: 3/.test(await cluster.tool("kafka-topics --describe --topic made.here")));

    await visitor.press("Delete topic");
    assert.ok(await visitor.control("Delete").isDisabled());
    await visitor.page.keyboard.type("made.here\n");
    await visitor.row("clicks").waitFor();
    await visitor.row("made.here").waitFor({ state: "detached" });
    await visitor.sent(1);
    await until("the deletion", async () => !(await cluster.tool("kafka-topics --list")).includes("made.here"));
  },

  async "a dialog leaves a topic alone that was made again"(visitor, cluster) {
    await cluster.tool("kafka-topics --create --topic twice");
    await visitor.openLoaded("topic", { name: "twice", tab: "settings" });
    await visitor.press("Delete topic");
    await cluster.tool("kafka-topics --delete --topic twice");
    await cluster.tool("kafka-topics --create --topic twice");
    await visitor.page.keyboard.type("twice\n");
    await visitor.sees(/deleted and made again meanwhile/);
    await visitor.sent(0);
    await cluster.tool("kafka-topics --delete --topic twice");
  },

  async "a search of fields counts the text that is no JSON"(visitor, cluster) {
    await cluster.tool("kafka-console-producer --topic cut", { input: '{"code":"410"\n{"code":"036"}' });
    await visitor.open("topic", { name: "cut", in: "field", q: "code < 500" });
    await visitor.row("036").waitFor();
    await visitor.sees(/1 record could not be decoded, and may match too/);
    await cluster.tool("kafka-topics --delete --topic cut");
  },

  async "a busy page loses no key"(visitor, cluster) {
    await visitor.openLoaded("topics");
    await visitor.reach(visitor.control("Create topic"));
    await visitor.keepBusy();
    await visitor.page.keyboard.type("\ntyped.ahead\n");
    await until("the topic", async () => /^typed.ahead$/m.test(await cluster.tool("kafka-topics --list")));
    await visitor.openLoaded("topic", { name: "typed.ahead", tab: "settings" });
    await visitor.reach(visitor.control("Delete topic"));
    await visitor.keepBusy();
    await visitor.page.keyboard.type("\ntyped.ahead\n");
    await until("its deletion", async () => !(await cluster.tool("kafka-topics --list")).includes("typed.ahead"));
    await visitor.sent(2);
  },

  async "chosen records are sent again byte for byte"(visitor, cluster) {
    const content = async () => jsonLines(await exported(visitor, "jsonl", "all")).map((line) => ({ ...line, topic: "", timestamp: 0 }));
    await cluster.tool("kafka-topics --create --topic odd-again --partitions 1");
    await visitor.open("topic", { name: "odd" });
    const original = await content();
    await visitor.click("Select all");
    await visitor.click(`Resend ${ODD.length} chosen`);
    await visitor.field("To the topic").fill("odd-again");
    await visitor.confirm("Send");
    await visitor.click("odd-again");
    await visitor.page.getByRole("heading", { name: "odd-again" }).waitFor();
    assert.deepEqual(await content(), original);
  },

  async "a user without a right sees the missing ACL, and the command that grants it"(visitor, cluster) {
    const guest = await visitor.other({ user: USERS.guest });
    await guest.open("topic", { name: "clicks" });
    await guest.sees("User:guest lacks the ACL Describe on the topic clicks.");
    await guest.runShown(cluster);
    await guest.sees("User:guest lacks the ACL Read on the topic clicks.");
    await guest.click("Produce");
    await guest.click("Send");
    await guest.sees("User:guest lacks the ACL Write on the topic clicks.");
    await guest.sent(1);
    assert.deepEqual(await guest.page.evaluate("Object.keys({ ...localStorage, ...sessionStorage }).sort()"), ["ottla.lang", "ottla.theme"]);
    await guest.leave();
    await cluster.tool("kafka-acls --remove --force --topic clicks");
  },

  async "paging a compacted, transactional topic shows each record once"(visitor, cluster) {
    const groups = await cluster.tool("kafka-groups --list");
    /** @param {string} from */
    const paged = async (from) => {
      await visitor.open("topic", { name: "ledger", from });
      const rows = await allPages(visitor);
      assert.equal(new Set(rows.map(([place]) => place)).size, rows.length);
      assert.equal(new Set(rows.filter(([, , value]) => value === "kept").map(([, key]) => key)).size, ACCOUNTS + 3);
      assert.ok(rows.every(([, , value]) => value !== "aborted"));
      return rows;
    };
    await until("the cleaner", async () => (await paged("")).length === ACCOUNTS + 3);
    assert.equal((await paged("oldest")).length, ACCOUNTS + 3);
    assert.equal(await cluster.tool("kafka-groups --list"), groups);
  },

  async "a search takes a value as people type it, and says that more may match"(visitor) {
    for (const q of ["ms = '7'", "ms = 7;", "ms = “7”"]) {
      await visitor.open("topic", { name: "clicks", in: "field", q });
      assert.deepEqual((await records(visitor)).map(([, key]) => key), ["user-7"], q);
    }
    await visitor.click("Select all");
    await visitor.field("Search for").fill("ms < 477");
    await visitor.click("Search");
    await visitor.sees("100 records on this page · more may match on the next");
    assert.equal(await visitor.control(/^Resend/).count(), 0, "the selection is of the last search");
    await visitor.click("Export");
    assert.equal(await visitor.field("Which records").inputValue(), "all");
    await visitor.confirm("Close", 0);
    assert.equal(jsonLines(await exported(visitor, "jsonl", "all")).length, 477);

    await visitor.click("Select all");
    await visitor.click("Resend 100 chosen");
    assert.equal(await visitor.field("To the topic").inputValue(), "");
  },

  async "a service that is down is a problem, and leaves its records unsearched"(visitor, cluster) {
    await cluster.without("registry", async () => {
      await visitor.open();
      await visitor.sees("The schema registry is not running");
      await visitor.open("topic", { name: "typed", in: "field", q: "to.name = 서울" });
      await visitor.sees(/4 records could not be decoded, and may match too/);
      assert.equal(await visitor.page.getByText("No record matches").count(), 0);
    });
  },
};

/** @type {Tests} */
export const deep = {
  async "a search ends although the registry hangs"(visitor, cluster) {
    await cluster.frozen("registry", async () => {
      await visitor.open("topic", { name: "typed", in: "field", q: "to.name = 서울" });
      await visitor.sees(/4 records could not be decoded, and may match too/);
    });
  },

  async "a tiered topic shows its local and remote bytes, and its oldest record"(visitor, cluster) {
    const settings = ["remote.storage.enable=true", "segment.bytes=1048576", "local.retention.bytes=1"];
    await cluster.tool(`kafka-topics --create --topic tiered --partitions 1 --config ${settings.join(" --config ")}`);
    for (const key of ["first", "second", "third", "last"]) await send(cluster, "tiered", [{ key, value: "x".repeat(700 << 10) }]);
    await visitor.open("topic", { name: "tiered", tab: "partitions" });
    await visitor.row("700 KiB", "2.1 MiB").waitFor();
    await visitor.inspect("topic-tiered");
    await visitor.open("topic", { name: "tiered", from: "oldest" });
    await visitor.row("first").waitFor();
  },

  async "a search pauses after 256 MiB and leaves the page its turns, and a tail keeps 1,000 records"(visitor, cluster) {
    await cluster.tool("kafka-topics --create --topic heavy --partitions 2 --replication-factor 1");
    await send(cluster, "heavy", [{ key: "needle", value: "first" }]);
    const load = (/** @type {number} */ count, /** @type {number} */ bytes) =>
      cluster.tool(`kafka-producer-perf-test --topic heavy --throughput -1 --num-records ${count} --record-size ${bytes}`);
    await load(3000, 100_000);
    await visitor.open("topic", { name: "heavy", in: "key", q: "needle" });
    await visitor.page.evaluate("window.longest = 0; new PerformanceObserver((list) => list.getEntries().forEach(({ duration }) => (longest = Math.max(longest, duration)))).observe({ type: 'longtask' })");
    const began = Date.now();
    await visitor.control("Go on").waitFor();
    console.log(`256 MiB searched in ${Date.now() - began} ms; the longest task over 50 ms took ${await visitor.page.evaluate("longest")} ms`);
    await visitor.sees(/Searched [\d,]+ of 3,001 offsets · 2\d\d MiB/);
    await visitor.click("Go on");
    await visitor.row("needle", "first").waitFor();

    await visitor.open("topic", { name: "heavy", from: "live" });
    await visitor.sees("Waiting for new records.");
    await load(2500, 20);
    await visitor.sees("1,500 older ones are no longer listed");
    await visitor.sees("1,000 records");
  },

  async "5,000 topics are listed"(visitor, cluster) {
    const admin = cluster.kafkajs().admin();
    await admin.connect();
    for (const first of numbers(MANY / 500)) {
      const topics = numbers(500).map((at) => ({ topic: `many-${first * 500 + at}`, numPartitions: 1, replicationFactor: 1 }));
      await admin.createTopics({ topics, waitForLeaders: false, timeout: 60_000 });
    }
    await admin.disconnect();
    await until("the topics", async () => (await cluster.tool("kafka-topics --list")).includes(`many-${MANY - 1}`));
    await visitor.open("topics");
    await visitor.row("many-").waitFor();
    console.log(`${MANY} topics: listed ${Math.round(await visitor.page.evaluate("performance.now()"))} ms after the address was entered`);
    assert.ok((await visitor.page.locator("tbody tr").count()) < 100);
    await visitor.page.keyboard.press("End");
    await visitor.row("many-999").waitFor();
    await visitor.page.getByPlaceholder("Find by name").fill("many-4321");
    await visitor.row("many-4321").waitFor();
    await visitor.open("flow");
    await visitor.sees("These are the surroundings of");
  },

  async "a broker that has died comes first"(visitor, cluster) {
    await cluster.tool("kafka-topics --create --topic fragile --replica-assignment 3");
    await cluster.tool("kafka-topics --create --topic sturdy --replica-assignment 1:2:3");
    await visitor.open();
    await visitor.row("broker 3", "Running").waitFor();
    await Promise.all([once(cluster.nodes[2], "exit"), cluster.nodes[2].kill("SIGKILL")]);
    for (const finding of ["Broker 3 is down", "No leader for", "Under-replicated", "Controller 3 is silent"]) await visitor.sees(finding);
    assert.deepEqual(await visitor.inspect("cluster-broken"), []);
    await visitor.click(/^No leader for/);
    await visitor.click("fragile");
    await visitor.sees("No leader answers for partition 0");
    await visitor.open("topic", { name: "sturdy" });
    await visitor.click("Produce");
    await visitor.field("Value").fill("with two of three");
    await visitor.confirm("Send");
    await visitor.row("with two of three").waitFor();
  },
};

/**
 * @param {string} path
 * @param {Record<string, string>} [query]
 * @param {string[]} clicked Selectors, which hold in either language.
 */
const view = (path, query = {}, ...clicked) => async (/** @type {Visitor} */ visitor) => {
  await visitor.openLoaded(path, query);
  for (const selector of clicked) await visitor.page.locator(selector).first().click();
};

/** @type {Tests} */
export const views = {
  async cluster(visitor) {
    await visitor.openLoaded("cluster");
    await visitor.page.locator(".plot .muted").first().waitFor({ state: "detached" });
  },
  topics: view("topics"),
  "topic-create": view("topics", {}, ".page-head .go"),
  "topic-records": view("topic", { name: "clicks" }),
  "topic-odd": view("topic", { name: "odd", from: "oldest" }, "td input"),
  "topic-search": view("topic", { name: "clicks", in: "field", q: "ms < 0", time: "0" }),
  "topic-live": view("topic", { name: "clicks", from: "live" }),
  "topic-record": view("topic", { name: "odd", q: "price" }, ".value button"),
  "topic-bytes": view("topic", { name: "odd", q: "trace" }, ".value button"),
  "topic-produce": view("topic", { name: "odd" }, ".page-head .go", "dialog .small"),
  "topic-resend": view("topic", { name: "odd", q: "price" }, "td input", ".scan .small"),
  "topic-export": view("topic", { name: "odd" }, ".scan .small:last-child"),
  "topic-partitions": view("topic", { name: "clicks", tab: "partitions" }),
  "topic-groups": view("topic", { name: "orders", tab: "groups" }),
  "topic-settings": view("topic", { name: "ledger", tab: "settings" }),
  "topic-delete": view("topic", { name: "ledger", tab: "settings" }, ".danger"),
};
