// The page of a real server: it shows the cluster while kafka-python writes to it, its terminals reach every broker, and it goes on when one is killed.
//
//   node tests/browser/attached.mjs [DIST] [SCREENSHOTS]
//
// Three nodes run from OTTLA_BIN, or target/debug/ottla.
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { DIST, LAPTOP, PHONE, ROOT, input, launch, open, says, type } from "./page.mjs";

const OTTLA = process.env.OTTLA_BIN ?? join(ROOT, "target/debug/ottla");
const PYTHON = join(ROOT, ".tools/python/bin/python");
const SHOTS = resolve(process.argv[3] ?? join(ROOT, ".tools/screenshots"));
const NODES = [1, 2, 3];
const WRITER = `
import sys, time
from kafka import KafkaProducer
producer = KafkaProducer(bootstrap_servers=sys.argv[1])
while True:
    producer.send("orders", b"order")
    time.sleep(0.1)
`;

async function freePorts(count) {
  const servers = await Promise.all(Array.from({ length: count }, () => new Promise((done) => {
    const server = createServer().listen(0, "127.0.0.1", () => done(server));
  })));
  const ports = servers.map((server) => server.address().port);
  servers.forEach((server) => server.close());
  return ports;
}

const topic = (page, name) => page.locator(".topic").filter({ hasText: name });

const place = await mkdtemp(join(tmpdir(), "ottla-"));
const ports = await freePorts(10);
const [page, brokers, controllers, zookeepers] = [ports[0], ports.slice(1, 4), ports.slice(4, 7), ports.slice(7)];
const voters = NODES.map((id) => `${id}@127.0.0.1:${controllers[id - 1]}`).join(",");

/** Node 1 has the page. */
async function start(id) {
  const file = join(place, `${id}.properties`);
  await writeFile(file, [
    `node.id=${id}`,
    "process.roles=broker,controller",
    `controller.quorum.voters=${voters}`,
    `listeners=PLAINTEXT://127.0.0.1:${brokers[id - 1]},CONTROLLER://127.0.0.1:${controllers[id - 1]}`,
    "controller.listener.names=CONTROLLER",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    `log.dirs=${join(place, String(id))}`,
    `ottla.http.listeners=${id === 1 ? `127.0.0.1:${page}` : ""}`,
    `ottla.zookeeper.listeners=127.0.0.1:${zookeepers[id - 1]}`,
    "offsets.topic.replication.factor=3",
  ].join("\n"));
  const formatted = spawnSync(OTTLA, ["format", "--cluster-id", "q1Sh-9_ISia_zwGINzRvyQ", "--config", file], { encoding: "utf8" });
  assert.equal(formatted.status, 0, formatted.stderr);
  return spawn(OTTLA, ["server", file], { cwd: place, stdio: "ignore", env: { ...process.env, OTTLA_PAGE: DIST } });
}

await mkdir(SHOTS, { recursive: true });
const nodes = await Promise.all(NODES.map(start));
const ended = nodes.map((node) => new Promise((done) => node.on("exit", done)));
const browser = await launch();
let writer;
try {
  const url = `http://127.0.0.1:${page}/`;
  while (!(await fetch(`${url}ready`).catch(() => null))?.ok) await new Promise((done) => setTimeout(done, 100));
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
  writer = spawn(PYTHON, ["-c", WRITER, `127.0.0.1:${brokers[0]}`], { stdio: "inherit" });
  await topic(attached, "orders").locator(".row.leads .cell").nth(3).waitFor();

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
  console.log("ok  attached");
} finally {
  writer?.kill();
  await browser.close();
  nodes.forEach((node) => node.kill("SIGKILL"));
  await Promise.all(ended);
  await rm(place, { recursive: true });
}
