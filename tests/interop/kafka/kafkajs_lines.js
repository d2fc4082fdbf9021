// Writes each line of standard input to the topic t with one idempotent producer, and prints the result.
const readline = require("node:readline");
const { Kafka, logLevel } = require("kafkajs");

async function main() {
  const kafka = new Kafka({ brokers: process.argv[2].split(","), logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  for await (const value of readline.createInterface({ input: process.stdin })) {
    console.log(await producer.send({ topic: "t", messages: [{ value }] }).then(() => "ok", String));
  }
  await producer.disconnect();
}

main();
