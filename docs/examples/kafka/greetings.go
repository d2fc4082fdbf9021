// Writes three records and reads them as a member of a consumer group: go run greetings.go [HOST:PORT], in a module
// that requires github.com/IBM/sarama.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
)

func main() {
	server := "127.0.0.1:7411"
	if len(os.Args) > 1 {
		server = os.Args[1]
	}
	settings := sarama.NewConfig()
	settings.Version = sarama.V2_1_0_0
	settings.Producer.RequiredAcks = sarama.WaitForAll
	settings.Producer.Return.Successes = true
	settings.Consumer.Offsets.Initial = sarama.OffsetOldest
	// Old releases commit in a way that is gone since Kafka 4, unless this is set.
	// The group's offsets expire after this time.
	settings.Consumer.Offsets.Retention = 100 * 365 * 24 * time.Hour

	producer, err := sarama.NewSyncProducer([]string{server}, settings)
	check(err)
	for _, text := range []string{"good morning", "good day", "good night"} {
		record := &sarama.ProducerMessage{
			Topic: "greetings", Key: sarama.StringEncoder("ada"), Value: sarama.StringEncoder(text),
		}
		_, _, err = producer.SendMessage(record)
		check(err)
	}
	check(producer.Close())

	group, err := sarama.NewConsumerGroup([]string{server}, "readers", settings)
	check(err)
	ctx, enough := context.WithCancel(context.Background())
	for ctx.Err() == nil {
		check(group.Consume(ctx, []string{"greetings"}, &reader{3, enough}))
	}
	check(group.Close())
}

// reader prints records and says when it has enough. What it marks is committed when it ends.
type reader struct {
	left   int
	enough func()
}

func (r *reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (r *reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r *reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Printf("%s: %s\n", message.Key, message.Value)
		session.MarkMessage(message, "")
		r.left--
		if r.left == 0 {
			r.enough()
			return nil
		}
	}
	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
