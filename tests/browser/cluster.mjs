// @ts-check
// Real servers for the tests of pages: three nodes and the parts, from OTTLA_BIN or
// target/debug/ottla. OTTLA_TEST_KEEP=1 keeps their data and logs.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { openSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { DIST, HANGS, ROOT, resolved } from "./page.mjs";

/** @typedef {import("node:child_process").ChildProcess} Process */
/** @typedef {"registry" | "connect" | "sql" | "lake"} Part */

const OTTLA = process.env.OTTLA_BIN ?? join(ROOT, "target/debug/ottla");
const CLUSTER_ID = "q1Sh-9_ISia_zwGINzRvyQ";
const NODES = [1, 2, 3];
/** @type {Part[]} */
export const PARTS = ["registry", "connect", "sql", "lake"];
/** With logins, `admin` is a super user, and `guest` has no ACL at first. */
export const USERS = {
  admin: { username: "admin", password: "admin-secret" },
  guest: { username: "guest", password: "guest-secret" },
};
const PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const LOGIN = `${PLAIN} username="admin" password="admin-secret"`;
const CLIENT_LOGIN = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", `sasl.jaas.config=${LOGIN};`];
const BROKER_LOGINS = [
  "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
  "listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
  "sasl.mechanism.inter.broker.protocol=PLAIN",
  `listener.name.clients.plain.sasl.jaas.config=${LOGIN} user_admin="admin-secret" user_guest="guest-secret";`,
  "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
  "super.users=User:admin;User:ANONYMOUS",
];

/**
 * Repeats a check until it gives something, which is returned.
 * @template T
 * @param {string} what
 * @param {() => Promise<T>} check
 */
export async function until(what, check) {
  for (const began = Date.now(); Date.now() - began < HANGS; await sleep(100)) {
    const found = await check();
    if (found) return found;
  }
  throw new Error(`waited in vain for ${what}`);
}

/** @param {number} count */
async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => /** @type {import("node:net").AddressInfo} */ (server.address()).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

/** @param {string} url */
const answers = async (url) => (await fetch(url).catch(() => null))?.status ?? 0;

export class Cluster {
  /** @type {Process[]} */
  #processes = [];
  /** @type {Record<string, Process>} */
  #services = {};
  /** The nodes in order of id; node 1 serves the pages. @type {Process[]} */
  nodes = [];
  /** The address of the playground; the console is at `console/` below it. */
  url = "";
  bootstrap = "";
  /** The parts' own addresses. @type {Record<string, string>} */
  parts = {};

  /**
   * @param {string} place The folder of all data.
   * @param {boolean} hasLogins
   */
  constructor(place, hasLogins) {
    this.place = place;
    this.hasLogins = hasLogins;
  }

  /**
   * Starts the servers, runs `test`, and ends them. With `kafka` the one broker is Apache Kafka,
   * and `ottla console` serves the page. The console knows the addresses of all parts, also of
   * those that do not run.
   * @param {{parts?: Part[], logins?: boolean, kafka?: boolean, settings?: string[]}} options
   * @param {(cluster: Cluster) => Promise<void>} test
   */
  static async run({ parts = [], logins = false, kafka = false, settings = [] }, test) {
    const cluster = new Cluster(await mkdtemp(join(tmpdir(), "ottla-")), logins);
    try {
      await cluster.#start(kafka, settings);
      await Promise.all(parts.map((part) => cluster.startPart(part)));
      await test(cluster);
    } finally {
      await cluster.#stop();
    }
  }

  /**
   * @param {boolean} isKafka
   * @param {string[]} settings
   */
  async #start(isKafka, settings) {
    const ids = isKafka ? [1] : NODES;
    const ports = await freePorts(1 + PARTS.length + 3 * ids.length);
    const address = () => `127.0.0.1:${ports.pop()}`;
    const [page, brokers, controllers] = [address(), ids.map(address), ids.map(address)];
    [this.url, this.bootstrap] = [`http://${page}/`, brokers[0]];
    this.parts = Object.fromEntries(PARTS.map((part) => [part, `http://${address()}`]));
    const ways = PARTS.map((part) => `ottla.console.${part}.url=${this.parts[part]}`);
    await this.file("client.properties", this.hasLogins ? CLIENT_LOGIN : []);

    this.nodes = await Promise.all(ids.map(async (id) => {
      const own = [`ottla.http.listeners=${id === 1 ? page : ""}`, `ottla.zookeeper.listeners=${address()}`, ...ways];
      own.push(`ottla.remote.storage=${join(this.place, "remote")}`, "remote.log.manager.task.interval.ms=500");
      const file = await this.file(`node-${id}.properties`, [
        `node.id=${id}`,
        "process.roles=broker,controller",
        `controller.quorum.voters=${ids.map((id) => `${id}@${controllers[id - 1]}`)}`,
        `listeners=CLIENTS://${brokers[id - 1]},CONTROLLER://${controllers[id - 1]}`,
        "controller.listener.names=CONTROLLER",
        "inter.broker.listener.name=CLIENTS",
        `listener.security.protocol.map=CONTROLLER:PLAINTEXT,CLIENTS:${this.hasLogins ? "SASL_" : ""}PLAINTEXT`,
        `log.dirs=${join(this.place, String(id))}`,
        "log.cleaner.backoff.ms=200",
        "group.initial.rebalance.delay.ms=0",
        "group.streams.initial.rebalance.delay.ms=0",
        ...["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"].flatMap((topic) => [
          `${topic}.replication.factor=${ids.length}`,
          `${topic}.num.partitions=3`,
        ]),
        "transaction.state.log.min.isr=1",
        "share.coordinator.state.topic.min.isr=1",
        ...(this.hasLogins ? BROKER_LOGINS : []),
        ...(isKafka ? [] : own),
        ...settings,
      ]);
      await this.ottla(["format", "--cluster-id", CLUSTER_ID, "--config", file]);
      const java = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", join(ROOT, ".tools/kafka-4.4.0/*")];
      return isKafka ? this.#serve("kafka", "java", [...java, "kafka.Kafka", file]) : this.#serve(`node-${id}`, OTTLA, ["server", file]);
    }));

    const isListed = async () => (await this.tool("kafka-broker-api-versions").catch(() => "")).split("(id: ").length > ids.length;
    await this.#until("the brokers", isListed);
    if (isKafka) {
      const file = await this.file("console.properties", [`listeners=http://${page}`, ...ways, ...(this.hasLogins ? CLIENT_LOGIN : [])]);
      this.#serve("console", OTTLA, ["console", "--bootstrap-server", this.bootstrap, file]);
    }
    await this.#until("the page", () => answers(this.url));
  }

  /** @param {Part} part */
  async startPart(part) {
    const login = this.hasLogins ? CLIENT_LOGIN : [];
    const client = [`bootstrap.servers=${this.bootstrap}`, ...login];
    const registry = (prefix = "") => [`url=${this.parts.registry}`, `basic.auth.user.info=admin:${USERS.admin.password}`].map((line) => `${prefix}schema.registry.${line}`);
    const [command, ...settings] = {
      registry: ["schema-registry-start", ...client.map((line) => `kafkastore.${line}`)],
      connect: ["connect-distributed", ...client, `ottla.connect.file.roots=${this.place}`, ...registry("ottla.connect.")],
      sql: ["ksql-server-start", ...client, `ksql.streams.state.dir=${join(this.place, "sql")}`, ...registry("ksql.")],
      lake: ["lake", ...client, `warehouse=${join(this.place, "lake")}`, "commit.ms=500", ...registry()],
    }[part];
    const file = await this.file(`${part}.properties`, [`listeners=${this.parts[part]}`, ...settings]);
    this.#services[part] = this.#serve(part, OTTLA, [command, file]);
    await this.#until(`the part ${part}`, async () => (await answers(`${this.parts[part]}/health`)) === 200);
  }

  /**
   * Runs `test` while a part is down.
   * @param {Part} part
   * @param {() => Promise<void>} test
   */
  async without(part, test) {
    await Promise.all([once(this.#services[part], "exit"), this.#services[part].kill("SIGKILL")]);
    await test().finally(() => this.startPart(part));
  }

  /**
   * Runs a test while a service hangs.
   * @param {Part} part
   * @param {() => Promise<void>} test
   */
  async frozen(part, test) {
    this.#services[part].kill("SIGSTOP");
    await test().finally(() => this.#services[part].kill("SIGCONT"));
  }

  /**
   * Waits for a server, unless one has refused to start.
   * @param {string} what
   * @param {() => Promise<unknown>} isReady
   */
  #until(what, isReady) {
    return until(what, () => {
      const ended = this.#processes.find((child) => child.exitCode);
      assert.ok(!ended, `${ended?.spawnargs.join(" ")} has ended; OTTLA_TEST_KEEP=1 keeps its log`);
      return isReady();
    });
  }

  /**
   * Runs one of Kafka's tools as `admin`, and gives its output.
   * @param {string} line Such as `kafka-topics --list`; words with spaces go into `more`.
   * @param {{more?: string[], input?: string | Buffer}} [options]
   */
  tool(line, { more = [], input } = {}) {
    return this.ottla([...this.#toolWords(line), ...more], input);
  }

  /**
   * Starts a tool that runs until the cluster ends.
   * @param {string} line
   */
  background(line) {
    return this.#serve(`tool-${this.#processes.length}`, OTTLA, this.#toolWords(line));
  }

  /** @param {string} line */
  #toolWords(line) {
    const [name, ...words] = line.split(" ");
    return [name, "--bootstrap-server", this.bootstrap, "--command-config", join(this.place, "client.properties"), ...words];
  }

  /**
   * Runs a line with one of Kafka's scripts, as a shell reads it.
   * @param {string} line
   */
  shell(line) {
    return promisify(execFile)("bash", ["-c", line.replace(/(^|\| )(kafka-\S+)\.sh /, '$1"$0" $2 '), OTTLA], { cwd: this.place });
  }

  /**
   * @param {string[]} words
   * @param {string | Buffer} [input]
   */
  async ottla(words, input = "") {
    const child = spawn(OTTLA, words, { cwd: this.place });
    child.stdin.on("error", () => {}).end(input);
    const [output, errors, [code]] = await Promise.all([child.stdout.toArray(), child.stderr.toArray(), once(child, "close")]);
    assert.equal(code, 0, `ottla ${words.slice(0, 12).join(" ")}\n${Buffer.concat([...output, ...errors])}`);
    return Buffer.concat(output).toString();
  }

  /**
   * kafkajs's client, for records that no console tool writes.
   * @param {{mechanism: string, username: string, password: string}} [login]
   * @returns {any}
   */
  kafkajs(login = { mechanism: "plain", ...USERS.admin }) {
    const { Kafka, logLevel } = createRequire(import.meta.url)(resolved("kafkajs"));
    const sasl = this.hasLogins ? login : undefined;
    return new Kafka({ brokers: [this.bootstrap], sasl, logLevel: logLevel.NOTHING, retry: { retries: 20 } });
  }

  /**
   * Calls a part's REST API as `admin`, and gives the JSON of its answer.
   * @param {Part} part
   * @param {string} line Such as `PUT /config`.
   * @param {unknown} [body]
   * @returns {Promise<any>}
   */
  async rest(part, line, body) {
    const [method, path] = line.split(" ");
    const login = this.hasLogins && { authorization: `Basic ${btoa(`admin:${USERS.admin.password}`)}` };
    const headers = { "content-type": "application/json", ...login };
    const response = await fetch(this.parts[part] + path, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    assert.ok(response.ok, `${line}: ${response.status} ${text}`);
    return text && JSON.parse(text);
  }

  /**
   * Writes a file among the data, and gives its path.
   * @param {string} name
   * @param {string[]} lines
   */
  async file(name, lines) {
    const file = join(this.place, name);
    await writeFile(file, lines.join("\n"));
    return file;
  }

  /**
   * @param {string} name
   * @param {string} program
   * @param {string[]} words
   */
  #serve(name, program, words) {
    const log = openSync(join(this.place, `${name}.log`), "a");
    const child = spawn(program, words, { cwd: this.place, stdio: ["ignore", log, log], env: { ...process.env, OTTLA_PAGE: DIST } });
    this.#processes.push(child);
    return child;
  }

  async #stop() {
    const running = this.#processes.filter((child) => child.exitCode === null && child.signalCode === null);
    await Promise.all(running.map((child) => (child.kill("SIGKILL"), once(child, "exit"))));
    if (process.env.OTTLA_TEST_KEEP) console.log(`the data and logs are in ${this.place}`);
    else await rm(this.place, { recursive: true });
  }
}
