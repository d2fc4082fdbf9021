// KafkaJS, with the commands and lines of go/main.go. scripts/fetch/kafka-node.sh installs what it requires.

const readline = require("node:readline");
const { Kafka, CompressionCodecs, CompressionTypes, Partitioners, logLevel } = require("kafkajs");
const fzstd = require("fzstd");
const lz4 = require("lz4-napi");

// KafkaJS itself has only gzip. The package for zstd can only decompress.
CompressionCodecs[CompressionTypes.Snappy] = require("kafkajs-snappy");
CompressionCodecs[CompressionTypes.LZ4] = () => ({
  compress: (encoder) => lz4.compressFrame(encoder.buffer),
  decompress: (bytes) => lz4.decompressFrame(bytes),
});
CompressionCodecs[CompressionTypes.ZSTD] = () => ({ decompress: (bytes) => Buffer.from(fzstd.decompress(bytes)) });

const [verb, topic, ...words] = process.argv.slice(2);
const settings = Object.fromEntries(words.map((word) => word.split("=")));
// Enough to outlast an election on a slow machine.
const retry = { retries: 600, initialRetryTime: 100, maxRetryTime: 500 };
const kafka = new Kafka({ brokers: settings["bootstrap.servers"].split(","), logLevel: logLevel.NOTHING, retry });

function message(line) {
  const [time, key, value, ...pairs] = line.split("\t");
  const headers = Object.fromEntries(pairs.map((pair) => pair.split("=")));
  return { partition: 0, key, value, headers, timestamp: time === "0" ? undefined : time };
}

// KafkaJS doesn't batch, and keeps the order only if each `send` waits for the one before.
async function write() {
  const idempotent = settings["enable.idempotence"] === "true";
  const producer = kafka.producer({ idempotent, retry, createPartitioner: Partitioners.DefaultPartitioner });
  const acks = settings.acks === "all" ? -1 : Number(settings.acks);
  const compression = ["none", "gzip", "snappy", "lz4"].indexOf(settings["compression.type"]);
  const limit = Number(settings["batch.size"] ?? 1_000_000);
  const batches = [];
  const errors = [];
  let sending = producer.connect();
  const sendNext = () => producer.send({ topic, acks, compression, messages: batches.shift().messages });
  for await (const line of readline.createInterface({ input: process.stdin })) {
    if (batches.length === 0 || batches.at(-1).bytes + line.length > limit) {
      batches.push({ bytes: 0, messages: [] });
      sending = sending.then(sendNext).catch((error) => errors.push(error));
    }
    batches.at(-1).bytes += line.length;
    batches.at(-1).messages.push(message(line));
  }
  await sending;
  await producer.disconnect();
  errors.forEach((error) => console.log(String(error)));
}

async function firstOffset(start, count) {
  if (/^\d+$/.test(start)) return start;
  const admin = kafka.admin();
  await admin.connect();
  const [found] = await (start.startsWith("@")
    ? admin.fetchTopicOffsetsByTimestamp(topic, Number(start.slice(1)))
    : admin.fetchTopicOffsets(topic));
  await admin.disconnect();
  return { earliest: found.low, latest: String(found.high - count) }[start] ?? found.offset;
}

async function join(groupId, options) {
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 200, retry });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    console.error(payload.error);
    if (!payload.restart) process.exit(1);
  });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  consumer.run(options);
  return consumer;
}

// KafkaJS reads only as a member of a group.
async function read(start, count) {
  const offset = await firstOffset(start, count);
  let left = Number(count);
  let finish;
  const finished = new Promise((resolve) => (finish = resolve));
  const eachMessage = async ({ message }) => {
    if (left === 0) return;
    const headers = Object.entries(message.headers).map(([name, value]) => `${name}=${value}`);
    console.log([message.offset, message.key, message.value, ...headers].join("\t"));
    if (--left === 0) finish();
  };
  const consumer = await join(`kafkajs-${process.pid}`, { autoCommit: false, eachMessage });
  consumer.seek({ topic, partition: 0, offset });
  await finished;
  await consumer.disconnect();
}

async function member(group) {
  const eachMessage = async ({ partition, message }) => console.log(`${partition} ${message.offset}`);
  const consumer = await join(group, { eachMessage });
  await new Promise((resolve) => process.stdin.on("end", resolve).resume());
  await consumer.disconnect();
}

({ write, read, member })[verb](...words);
