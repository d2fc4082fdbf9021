package main

import (
	"context"
	"iter"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// franz-go. With idempotence it has five requests in flight.
type franz struct{ settings }

func (f franz) options(options ...kgo.Opt) []kgo.Opt {
	// By default it looks for a new leader only every five seconds.
	return append(append(options, f.login()...), kgo.SeedBrokers(f.servers()...), kgo.MetadataMinAge(time.Second))
}

func (f franz) connect(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(f.options(options...)...))
}

func (f franz) write(topic string, records iter.Seq[record], failed func(error)) {
	codecs := []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
	options := []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(map[int]kgo.Acks{0: kgo.NoAck(), 1: kgo.LeaderAck(), -1: kgo.AllISRAcks()}[f.acks()]),
		kgo.ProducerBatchCompression(codecs[f.codec()]),
		kgo.ProducerBatchMaxBytes(int32(f.batchBytes())),
		// Otherwise it would hide a broken sequence by starting a new one.
		kgo.StopProducerOnDataLossDetected(),
	}
	if f.batchRecords() > 0 {
		// The flush below ends the wait.
		options = append(options, kgo.ProducerLinger(time.Minute))
	}
	if !f.idempotent() {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	client := f.connect(options...)
	defer client.Close()
	for next := range records {
		sent := &kgo.Record{Topic: topic, Key: next.key, Value: next.value, Timestamp: next.time}
		for _, header := range next.headers {
			sent.Headers = append(sent.Headers, kgo.RecordHeader{Key: header.name, Value: []byte(header.value)})
		}
		client.Produce(context.Background(), sent, func(_ *kgo.Record, err error) { failed(err) })
	}
	check(client.Flush(context.Background()))
}

func (f franz) offsetAt(topic string, milliseconds int64) int64 {
	client := f.connect()
	defer client.Close()
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = milliseconds
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}},
	}
	answer := must(request.RequestWith(context.Background(), client)).Topics[0].Partitions[0]
	check(kerr.ErrorForCode(answer.ErrorCode))
	return answer.Offset
}

func (f franz) read(topic string, offset int64) iter.Seq[record] {
	return func(yield func(record) bool) {
		isolation := kgo.ReadUncommitted()
		if f.settings["isolation.level"] == "read_committed" {
			isolation = kgo.ReadCommitted()
		}
		client := f.connect(
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}),
			kgo.Rack(f.settings["client.rack"]), kgo.FetchIsolationLevel(isolation),
			// By default it stays at a dead follower for up to 30 minutes.
			kgo.RecheckPreferredReplicaInterval(10*time.Second),
		)
		defer client.Close()
		for {
			fetches := client.PollFetches(context.Background())
			check(fetches.Err())
			for _, found := range fetches.Records() {
				next := record{offset: found.Offset, key: found.Key, value: found.Value}
				for _, pair := range found.Headers {
					next.headers = append(next.headers, header{pair.Key, string(pair.Value)})
				}
				if !yield(next) {
					return
				}
			}
		}
	}
}

func (f franz) member(until context.Context, topic, group string, handle func(int, int64)) {
	balancer := kgo.Balancers(kgo.RangeBalancer())
	if f.settings["group.protocol"] == "consumer" {
		balancer = kgo.ServerSideBalancer()
	}
	client := f.connect(
		kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), balancer,
		kgo.AutoCommitInterval(time.Second), kgo.GreedyAutoCommit(),
	)
	defer client.Close()
	for until.Err() == nil {
		fetches := client.PollFetches(until)
		if err := fetches.Err(); err != nil && until.Err() == nil {
			log.Print(err)
		}
		fetches.EachRecord(func(found *kgo.Record) { handle(int(found.Partition), found.Offset) })
	}
}
