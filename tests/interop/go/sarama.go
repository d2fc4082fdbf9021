package main

import (
	"context"
	"errors"
	"iter"
	"log"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

// sarama. With idempotence it allows only one request in flight.
type saramaClient struct{ settings }

func (s saramaClient) config() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Consumer.Return.Errors = true
	return config
}

func (s saramaClient) write(topic string, records iter.Seq[record], failed func(error)) {
	config := s.config()
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.RequiredAcks = sarama.RequiredAcks(s.acks())
	config.Producer.Compression = sarama.CompressionCodec(s.codec())
	config.Producer.MaxMessageBytes = s.batchBytes()
	config.Producer.Flush.Messages = s.batchRecords()
	config.Producer.Return.Successes = true
	config.Producer.Retry.Max, config.Producer.Retry.Backoff = retries, backoff
	if s.idempotent() {
		config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
	}
	producer := must(sarama.NewAsyncProducer(s.servers(), config))
	defer producer.Close()
	// Closing can fail records that wait for a retry, so it comes after the last answer.
	var unanswered sync.WaitGroup
	defer unanswered.Wait()
	go func() {
		for range producer.Successes() {
			unanswered.Done()
		}
	}()
	go func() {
		for err := range producer.Errors() {
			failed(err)
			unanswered.Done()
		}
	}()
	for next := range records {
		sent := &sarama.ProducerMessage{
			Topic: topic, Key: sarama.ByteEncoder(next.key), Value: sarama.ByteEncoder(next.value), Timestamp: next.time,
		}
		for _, header := range next.headers {
			sent.Headers = append(sent.Headers, sarama.RecordHeader{Key: []byte(header.name), Value: []byte(header.value)})
		}
		unanswered.Add(1)
		producer.Input() <- sent
	}
}

func (s saramaClient) offsetAt(topic string, milliseconds int64) int64 {
	client := must(sarama.NewClient(s.servers(), s.config()))
	defer client.Close()
	return must(client.GetOffset(topic, 0, milliseconds))
}

func (s saramaClient) read(topic string, offset int64) iter.Seq[record] {
	return func(yield func(record) bool) {
		consumer := must(sarama.NewConsumer(s.servers(), s.config()))
		partition := must(consumer.ConsumePartition(topic, 0, offset))
		for {
			select {
			case err := <-partition.Errors():
				// It goes on by itself after a failed connection, and once there is a leader again.
				var refusal sarama.KError
				if errors.As(err, &refusal) && refusal != sarama.ErrLeaderNotAvailable {
					log.Panic(err)
				}
				log.Print(err)
			case found := <-partition.Messages():
				next := record{offset: found.Offset, key: found.Key, value: found.Value}
				for _, pair := range found.Headers {
					next.headers = append(next.headers, header{string(pair.Key), string(pair.Value)})
				}
				if !yield(next) {
					return
				}
			}
		}
	}
}

func (s saramaClient) member(until context.Context, topic, group string, handle func(int, int64)) {
	config := s.config()
	config.Consumer.Return.Errors = false
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	consumer := must(sarama.NewConsumerGroup(s.servers(), group, config))
	defer consumer.Close()
	// Consume returns at each rebalance.
	for until.Err() == nil {
		if err := consumer.Consume(until, []string{topic}, saramaHandler(handle)); err != nil {
			log.Print(err)
			time.Sleep(backoff)
		}
	}
}

type saramaHandler func(partition int, offset int64)

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (handle saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for found := range claim.Messages() {
		handle(int(found.Partition), found.Offset)
		session.MarkMessage(found, "")
	}
	return nil
}
