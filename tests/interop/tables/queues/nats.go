package main

import (
	"context"
	"crypto/rand"
	"slices"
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
		stream := jetstream.StreamConfig{Name: topic, Replicas: 3}
		if topic == timedTopic {
			stream.Subjects, stream.AllowMsgSchedules = []string{topic, topic + ".schedule.*"}, true
		}
		_, err := j.client.CreateStream(ctx, stream)
		return err
	})
}

func (j jetStream) write(topic string, jobs int) {
	for ; jobs > 0; jobs -= 1000 {
		var sent []jetstream.PubAckFuture
		for range min(jobs, 1000) {
			sent = append(sent, must(j.client.PublishAsync(topic, value)))
		}
		await(sent)
	}
}

func await(sent []jetstream.PubAckFuture) {
	for _, one := range sent {
		select {
		case <-one.Ok():
		case err := <-one.Err():
			check(err)
		}
	}
}

// Each schedule needs a subject of its own. At its time, the server writes a copy to the target.
func (j jetStream) writeTimed(topic string, jobs []timedJob) {
	for some := range slices.Chunk(jobs, 1000) {
		var sent []jetstream.PubAckFuture
		for _, job := range some {
			message := &nats.Msg{Subject: topic, Data: job.value()}
			if job.isDelayed {
				at := "@at " + job.due.UTC().Format(time.RFC3339Nano)
				message.Subject = topic + ".schedule." + rand.Text()
				message.Header = nats.Header{"Nats-Schedule": {at}, "Nats-Schedule-Target": {topic}}
			}
			sent = append(sent, must(j.client.PublishMsgAsync(message)))
		}
		await(sent)
	}
}

func (j jetStream) createQueue(queue, topic, kind string) {
	// As many locks as six of Kafka's partitions have.
	consumer := jetstream.ConsumerConfig{Durable: queue, MaxAckPending: 12_000}
	if kind == delaying {
		consumer.FilterSubject = topic
	}
	must(j.client.CreateConsumer(ctx, topic, consumer))
}

func (j jetStream) worker(queue, topic string, take int) worker {
	// Each server's name is its index.
	leader := must(strconv.Atoi(must(j.client.Consumer(ctx, topic, queue)).CachedInfo().Cluster.Leader))
	client := connect(j.servers[leader])
	return pullConsumer{client.Conn(), must(client.Consumer(ctx, topic, queue)), max(take, 1)}
}

// Acks are handled in order, so the confirmation of a take's last one stands for all.
func (c pullConsumer) work(_ context.Context, got func([]byte)) int {
	var jobs []jetstream.Msg
	for job := range must(c.consumer.Fetch(c.take, jetstream.FetchMaxWait(5*time.Second))).Messages() {
		got(job.Data())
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
