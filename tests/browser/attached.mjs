// The page of a real server: it shows the cluster while kafka-python writes to it, its terminals reach every broker, and it goes on when one is killed.
//
//   node tests/browser/attached.mjs [DIST] [SCREENSHOTS]
//
// Three nodes run from OTTLA_BIN, or target/debug/ottla.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import { Cluster, until } from "./cluster.mjs";
import { LAPTOP, PHONE, ROOT, input, launch, open, says, type } from "./page.mjs";

const PYTHON = join(ROOT, ".tools/python/bin/python");
const SHOTS = resolve(process.argv[3] ?? join(ROOT, ".tools/screenshots"));
const WRITER = `
import sys, time
from kafka import KafkaProducer
producer = KafkaProducer(bootstrap_servers=sys.argv[1])
while True:
    producer.send("orders", b"order")
    time.sleep(0.1)
`;

const topic = (page, name) => page.locator(".topic").filter({ hasText: name });

await mkdir(SHOTS, { recursive: true });
const browser = await launch();
let writer;
await Cluster.run({}, async (cluster) => {
  const { url, bootstrap, nodes } = cluster;
  const playground = await open(browser, url, { lang: "en", viewport: LAPTOP });
  const { complaints } = playground;
  await playground.page.locator(".other-cluster").click();
  const attached = playground.page;
  await attached.locator(".broker-head").nth(2).waitFor({ timeout: 60_000 });

  // The address of lecture notes leads here, whatever the ports are.
  const at = "--bootstrap-server localhost:9092";
  await type(attached, `kafka-topics.sh --create ${at} --topic orders --replica-assignment 1:2:3`);
  await says(attached, "Created topic orders.");
  await type(attached, `kafka-topics.sh --create ${at} --topic payments --replica-assignment 3:1:2`);
  await says(attached, "Created topic payments.");
  await type(attached, "zookeeper-shell.sh localhost:2181 ls /brokers/ids");
  await says(attached, "[1, 2, 3]");
  writer = spawn(PYTHON, ["-c", WRITER, bootstrap], { stdio: "inherit" });
  await topic(attached, "orders").locator(".row.leads .cell").nth(3).waitFor();

  // The group that is behind comes first everywhere, with its topic.
  await cluster.tool("kafka-topics --create --topic reports --replica-assignment 1:2:3");
  await cluster.tool("kafka-console-producer --topic reports", { input: "report\n".repeat(2000) });
  for (const [group, end] of [["audit", "latest"], ["slow one", "earliest"]]) {
    await cluster.tool(`kafka-consumer-groups --reset-offsets --execute --topic reports --to-${end}`, { more: ["--group", group] });
  }
  await attached.locator(".say").getByText("slow one is 2,000 records behind").waitFor();
  assert.deepEqual(await attached.locator(".ranking button span").allTextContents(), ["slow one", "audit", "reports", "orders", "payments"]);
  assert.match(await attached.locator(".topic").first().textContent(), /^topicreports/);
  await attached.screenshot({ path: join(SHOTS, "attached-lag-1440-en.png") });
  await attached.locator(".panes button").nth(2).click();
  await attached.locator(".lags .types").getByText(`localhost:${bootstrap.split(":")[1]}`).click();
  await until("the typed command", async () => (await input(attached).inputValue()).endsWith("--group 'slow one'"));
  await input(attached).press("Enter");
  await says(attached, /slow one +reports +0 +0 +2000 +2000/);
  await attached.locator(".overview input").fill("PAY");
  await attached.locator(".ranking button").click();
  await attached.locator(".topic").first().filter({ hasText: "payments" }).waitFor();
  assert.match(await attached.locator(".overview a").getAttribute("href"), /^console\/\?lang=en/);

  await type(attached, `kafka-console-producer.sh ${at} --topic payments`);
  await attached.locator(".terminal.active .running").filter({ hasText: "kafka-console-producer" }).waitFor();
  await type(attached, "before");
  await topic(attached, "payments").locator(".row.leads .cell").first().waitFor();
  nodes[2].kill("SIGKILL");
  await attached.locator(".broker-head.unwell").waitFor({ timeout: 30_000 });
  await type(attached, "after");
  await topic(attached, "payments").locator(".row.leads .cell").nth(1).waitFor({ timeout: 30_000 });
  await attached.screenshot({ path: join(SHOTS, "attached-1440-en.png") });

  // The past can be looked at; terminals stay.
  const scrubber = attached.locator(".timeline input");
  await scrubber.fill(await scrubber.getAttribute("min"));
  await attached.waitForFunction(() => !document.querySelector(".broker-head.unwell"));
  await input(attached).press("Control+d");
  await attached.locator(".terminal.active .running:empty").waitFor({ state: "attached" });
  await attached.locator(".play").click();
  await attached.locator(".broker-head.unwell").waitFor();
  // A node that is killed breaks its connections.
  assert.deepEqual(complaints.filter((complaint) => !complaint.includes("WebSocket")), []);

  const phone = await open(browser, url, { lang: "ko", viewport: PHONE, query: "&attach" });
  await topic(phone.page, "orders").locator(".cell").first().waitFor();
  await phone.page.screenshot({ path: join(SHOTS, "attached-390-ko.png") });
  await phone.page.locator(".dock button").first().click();
  await phone.page.screenshot({ path: join(SHOTS, "attached-overview-390-ko.png") });
  console.log("ok  attached");
}).finally(() => {
  writer?.kill();
  return browser.close();
});
