package main

import (
	"context"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A topic is one stream, whatever its partitions, and a queue is a durable pull consumer.
type jetStream struct {
	servers []string
	client  jetstream.JetStream
}

type pullConsumer struct {
	connection *nats.Conn
	consumer   jetstream.Consumer
	take       int
}

func connect(server string) (client jetstream.JetStream) {
	eventually(func() error {
		connection, err := nats.Connect(server)
		if err == nil {
			client, err = jetstream.New(connection)
		}
		return err
	})
	return client
}

func openNats(servers []string) system { return jetStream{servers, connect(servers[0])} }

func (j jetStream) createTopic(topic string, _ int) {
	eventually(func() error {
		_, err := j.client.CreateStream(ctx, jetstream.StreamConfig{Name: topic, Replicas: 3})
		return err
	})
}

func (j jetStream) write(topic string, jobs int) {
	for ; jobs > 0; jobs -= 1000 {
		var sent []jetstream.PubAckFuture
		for range min(jobs, 1000) {
			sent = append(sent, must(j.client.PublishAsync(topic, value)))
		}
		for _, one := range sent {
			select {
			case <-one.Ok():
			case err := <-one.Err():
				check(err)
			}
		}
	}
}

func (j jetStream) createQueue(queue, topic string) {
	// As many locks as six of Kafka's partitions have.
	must(j.client.CreateConsumer(ctx, topic, jetstream.ConsumerConfig{Durable: queue, MaxAckPending: 12_000}))
}

func (j jetStream) worker(queue, topic string, take int) worker {
	// Each server's name is its index.
	leader := must(strconv.Atoi(must(j.client.Consumer(ctx, topic, queue)).CachedInfo().Cluster.Leader))
	client := connect(j.servers[leader])
	return pullConsumer{client.Conn(), must(client.Consumer(ctx, topic, queue)), take}
}

// Acks are handled in order, so the confirmation of a take's last one stands for all.
func (c pullConsumer) work(context.Context) int {
	var jobs []jetstream.Msg
	for job := range must(c.consumer.Fetch(c.take, jetstream.FetchMaxWait(5*time.Second))).Messages() {
		jobs = append(jobs, job)
	}
	for at, job := range jobs {
		if at+1 < len(jobs) {
			check(job.Ack())
		} else {
			check(job.DoubleAck(ctx))
		}
	}
	return len(jobs)
}

func (c pullConsumer) close() { c.connection.Close() }
