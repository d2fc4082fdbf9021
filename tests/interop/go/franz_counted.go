package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type requestCounter struct{ atomic.Int64 }

func (c *requestCounter) OnBrokerWrite(kgo.BrokerMetadata, int16, int, time.Duration, time.Duration, error) {
	c.Add(1)
}

// The clients of long_refusals.py, which describes the arguments and the lines.
func counted(servers, topic string, clients []string) {
	counters := make([]requestCounter, len(clients))
	for place, client := range clients {
		options := []kgo.Opt{
			kgo.SeedBrokers(strings.Split(servers, ",")...), kgo.DefaultProduceTopic(topic), kgo.WithHooks(&counters[place]),
		}
		go runCounted(options, topic, strings.Split(client, ":"))
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println() {
		for place := range counters {
			fmt.Print(counters[place].Load(), " ")
		}
	}
}

func runCounted(options []kgo.Opt, topic string, words []string) {
	role, group, forever := words[0], words[1], context.Background()
	options = append(options, map[string][]kgo.Opt{
		"transactional": {kgo.TransactionalID(group)},
		"classic":       {kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group)},
		"consumer":      {kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.ServerSideBalancer()},
		"share":         {kgo.ConsumeTopics(topic), kgo.ShareGroup(group)},
	}[role]...)
	if len(words) > 2 {
		options = append(options, kgo.InstanceID(words[2]))
	}
	client := must(kgo.NewClient(options...))
	for {
		switch role {
		case "producer":
			client.Produce(forever, kgo.StringRecord("x"), nil)
		case "transactional":
			if client.BeginTransaction() == nil {
				failure := client.ProduceSync(forever, kgo.StringRecord("x")).FirstErr()
				_ = client.EndTransaction(forever, failure == nil)
			}
		default:
			if client.PollFetches(forever).Err() == nil {
				continue
			}
		}
		time.Sleep(time.Second)
	}
}
