// @ts-check
// npm's ksqldb-client against the server whose URL is the argument. It speaks only HTTP/2.

const assert = require("node:assert/strict");
const path = require("node:path");
const Client = require(path.resolve(".tools/sql-node/node_modules/ksqldb-client"));

async function main() {
  const url = new URL(process.argv[2]);
  const client = new Client({ host: `http://${url.hostname}`, port: Number(url.port) });
  await client.connect();
  const create = "CREATE STREAM ${name} (word STRING) WITH (KAFKA_TOPIC='words', VALUE_FORMAT='JSON', PARTITIONS=1);";
  assert.equal((await client.executeStatement(create, { sessionVariables: { name: "words" } })).status, 200);
  assert.equal((await client.executeStatement("DROP STREAM none;")).error.error_code, 40001);
  assert.match(JSON.stringify(await client.listStreams()), /"name":"WORDS"/);
  assert.match(JSON.stringify(await client.describeSource("words")), /"name":"WORD"/);

  // The client gives an insert the length of its characters, which is right only for ASCII.
  const words = ["one", "two", "three"];
  for (const word of words) {
    assert.equal((await client.insertInto("words", { word })).error, undefined);
  }
  const expected = words.map((word) => ({ WORD: word }));
  assert.deepEqual((await client.query("SELECT * FROM words;")).data.rows, expected);

  /** @type {object[]} */
  const pushed = [];
  /** @param {{rows?: object[], metadata: {queryId: string}}} data */
  const take = (data) => {
    if (pushed.push(...(data.rows ?? [])) === words.length) {
      client.terminatePushQuery(data.metadata.queryId);
    }
  };
  await client.streamQuery("SET 'auto.offset.reset'='earliest'; SELECT * FROM words EMIT CHANGES;", take);
  assert.deepEqual(pushed, expected);
  await client.disconnect();
}

main();
