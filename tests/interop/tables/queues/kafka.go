package main

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's protocol, for Kafka and for dlog.
type kafka struct {
	servers []string
	client  *kgo.Client
}

type shareConsumer struct{ client *kgo.Client }

func openKafka(servers []string) system {
	return kafka{servers, must(kgo.NewClient(
		kgo.SeedBrokers(servers...), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1),
		kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		// About the default of Kafka's producer in Java.
		kgo.ProducerBatchMaxBytes(17<<10),
	))}
}

func (k kafka) createTopic(topic string, partitions int) {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: int32(partitions), ReplicationFactor: 3}}
	eventually(func() error { return kerr.ErrorForCode(must(request.RequestWith(ctx, k.client)).Topics[0].ErrorCode) })
}

func (k kafka) write(topic string, jobs int) {
	for range jobs {
		k.client.Produce(ctx, &kgo.Record{Topic: topic, Value: value}, func(_ *kgo.Record, err error) { check(err) })
	}
	check(k.client.Flush(ctx))
}

func (k kafka) writeTimed(topic string, jobs []timedJob) {
	for _, job := range jobs {
		record := &kgo.Record{Topic: topic, Value: job.value()}
		if job.isDelayed {
			record.Headers = []kgo.RecordHeader{{Key: "dlog.deliver.at", Value: strconv.AppendInt(nil, job.due.UnixMilli(), 10)}}
		}
		k.client.Produce(ctx, record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(k.client.Flush(ctx))
}

func (k kafka) createQueue(queue, _, kind string) {
	type setting = kmsg.IncrementalAlterConfigsRequestResourceConfig
	settings := map[string][]setting{
		ordered:  {{Name: "share.ordered.delivery.enable", Value: kmsg.StringPtr("true")}},
		delaying: {{Name: "share.delivery.delay.max.ms", Value: kmsg.StringPtr("3600000")}},
	}[kind]
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: queue,
		Configs:      append(settings, setting{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}),
	}}
	eventually(func() error {
		return kerr.ErrorForCode(must(request.RequestWith(ctx, k.client)).Resources[0].ErrorCode)
	})
}

func (k kafka) worker(queue, topic string, take int) worker {
	options := []kgo.Opt{
		kgo.SeedBrokers(k.servers...), kgo.ConsumeTopics(topic), kgo.ShareGroup(queue),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }),
	}
	if take != byDefault {
		options = append(options,
			kgo.ShareMaxRecords(int32(take)),
			kgo.MetadataMinAge(100*time.Millisecond),
			kgo.FetchMaxWait(500*time.Millisecond),
		)
	}
	// Otherwise Kafka rounds a take up to whole batches, which large takes can afford.
	if take == 1 {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	return shareConsumer{must(kgo.NewClient(options...))}
}

func (c shareConsumer) work(until context.Context, got func([]byte)) int {
	jobs := c.client.PollFetches(until).Records()
	for _, job := range jobs {
		got(job.Value)
		job.Ack(kgo.AckAccept)
	}
	check(c.client.FlushAcks(ctx))
	return len(jobs)
}

func (c shareConsumer) close() { c.client.Close() }
