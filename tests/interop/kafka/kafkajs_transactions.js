// For each line of input, takes the next step of a KafkaJS producer, and prints "ok" or the error.

const readline = require("node:readline");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

async function main(servers) {
  const kafka = new Kafka({ brokers: servers.split(","), logLevel: logLevel.NOTHING });
  const options = { transactionalId: "js", idempotent: true, maxInFlightRequests: 1 };
  const producer = kafka.producer({ ...options, createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  let transaction;
  const steps = {
    // With a partition on each node, the producer has a connection to each.
    async send(value) {
      transaction = await producer.transaction();
      await transaction.send({ topic: "t", messages: [0, 1, 2].map((partition) => ({ partition, value })) });
    },
    async commit(offset) {
      const topics = [{ topic: "t", partitions: [{ partition: 0, offset }] }];
      await transaction.sendOffsets({ consumerGroupId: "g", topics });
      await transaction.commit();
    },
  };
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [step, argument] = line.split(" ");
    console.log(await steps[step](argument).then(() => "ok", String));
  }
  await producer.disconnect();
}

main(process.argv[2]);
