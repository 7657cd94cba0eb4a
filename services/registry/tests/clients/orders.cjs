// @ts-check
// Writes and reads orders with Confluent's serializers for JavaScript; see clients.rs.
const { readFileSync } = require("node:fs");
const load = require("node:module").createRequire(`${__dirname}/../../../../.tools/registry-node/`);
const serdes = load("@confluentinc/schemaregistry");
const { Kafka, Partitioners, logLevel } = load("kafkajs");
const protobuf = load("@bufbuild/protobuf");
const known = load("@bufbuild/protobuf/wkt");

const [brokers, url, count] = process.argv.slice(2);
const kafka = new Kafka({ brokers: [brokers], logLevel: logLevel.NOTHING });
const registry = new serdes.SchemaRegistryClient({ baseURLs: [url] });
const { VALUE } = serdes.SerdeType;

async function write() {
  const order = { id: 4, item: "노드" };
  const latest = { useLatestVersion: true };
  for (const [topic, schemaType, file] of [["avro", "AVRO", "order.avsc"], ["json-schema", "JSON", "order.json"]]) {
    await registry.register(`${topic}-value`, { schemaType, schema: readFileSync(`${__dirname}/${file}`, "utf8") });
  }
  const { schema } = await registry.getLatestSchemaMetadata("protobuf-value", "serialized");
  const file = protobuf.fromBinary(known.FileDescriptorProtoSchema, Buffer.from(schema, "base64"));
  const message = protobuf.createFileRegistry(file, () => known.file_google_protobuf_timestamp).getMessage("shop.Order");
  const ofMessages = new serdes.ProtobufSerializer(registry, VALUE, { autoRegisterSchemas: true });
  ofMessages.registry.add(message);

  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  for (const [topic, serializer, value] of [
    ["avro", new serdes.AvroSerializer(registry, VALUE, latest), order],
    ["protobuf", ofMessages, protobuf.create(message, order)],
    ["json-schema", new serdes.JsonSerializer(registry, VALUE, { ...latest, validate: true }), order],
  ]) {
    await producer.send({ topic, messages: [{ value: await serializer.serialize(topic, value) }] });
  }
}

async function read() {
  for (const [topic, Deserializer] of [
    ["avro", serdes.AvroDeserializer],
    ["protobuf", serdes.ProtobufDeserializer],
    ["json-schema", serdes.JsonDeserializer],
  ]) {
    const consumer = kafka.consumer({ groupId: `node-${topic}` });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    /** @type {Buffer[]} */
    const values = [];
    await new Promise((resolve) => {
      /** @param {{message: {value: Buffer}}} record */
      const eachMessage = async (record) => values.push(record.message.value) === Number(count) && resolve(0);
      consumer.run({ eachMessage });
    });
    const deserializer = new Deserializer(registry, VALUE, {});
    for (const value of values) {
      const order = await deserializer.deserialize(topic, value);
      console.log(`${order.id} ${order.item}`);
    }
  }
}

(count === "0" ? write() : read()).then(() => process.exit(0));
