package main

import (
	"context"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A worker of a queue, with the rules and lines of long_queues.py.
func (f franz) work(topic, queue string) {
	var failed atomic.Bool
	client := f.connect(
		kgo.ConsumeTopics(topic), kgo.ShareGroup(queue), kgo.ShareMaxRecords(5),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if !results.Ok() {
				failed.Store(true)
			}
		}),
	)
	for {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			log.Print(err)
		}
		got, jobs := time.Now().UnixMilli(), fetches.Records()
		time.Sleep(20 * time.Millisecond)
		ends, lines := time.Now().UnixMilli(), ""
		for _, job := range jobs {
			verdict := kgo.AckRelease
			if wanted := int32(job.Value[0] - '0'); wanted == 0 {
				verdict = kgo.AckReject
			} else if job.DeliveryCount() >= wanted {
				verdict = kgo.AckAccept
			}
			line := fmt.Sprintln(job.Partition, job.Offset, job.DeliveryCount(), got, ends)
			fmt.Print("held ", line)
			lines += "settled " + line
			job.Ack(verdict)
		}
		check(client.FlushAcks(context.Background()))
		if !failed.Swap(false) {
			fmt.Print(lines)
		}
	}
}

// A worker with the client's defaults, and the lines of measure_queue_clients.py.
func (f franz) workByDefault(topic, queue string) {
	client := must(kgo.NewClient(kgo.SeedBrokers(f.servers()...), kgo.ConsumeTopics(topic), kgo.ShareGroup(queue)))
	for {
		for _, job := range client.PollFetches(context.Background()).Records() {
			fmt.Println(time.Now().UnixMilli(), string(job.Value))
			var workMs time.Duration
			must(fmt.Sscan(string(job.Value), &workMs))
			time.Sleep(workMs * time.Millisecond)
			job.Ack(kgo.AckAccept)
		}
	}
}
