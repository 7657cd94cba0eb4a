// kafka-node creates a topic, writes, reads in a group and commits: node kafka_node.js BOOTSTRAP
const { once } = require("node:events");
const { promisify } = require("node:util");
const kafka = require("kafka-node");

const [kafkaHost, topic] = [process.argv[2], "kafka-node"];
const call = (object, method, ...words) => promisify(object[method]).apply(object, words);

(async () => {
  const client = new kafka.KafkaClient({ kafkaHost });
  const producer = new kafka.Producer(client);
  await once(producer, "ready");
  console.log(await call(client, "createTopics", [{ topic, partitions: 1, replicationFactor: 1 }]));
  for (const attributes of [0, 1]) {
    const group = new kafka.ConsumerGroup({ kafkaHost, groupId: topic, fromOffset: "earliest" }, topic);
    const message = once(group, "message");
    await once(group, "connect");
    console.log(await call(producer, "send", [{ topic, key: "key", messages: `codec ${attributes}`, attributes }]));
    const [{ offset, value }] = await message;
    console.log(offset, value);
    await call(group, "close", true);
  }
  console.log(await call(new kafka.Offset(client), "fetchLatestOffsets", [topic]));
  process.exit(0);
})();
