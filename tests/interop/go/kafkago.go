package main

import (
	"context"
	"errors"
	"iter"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

// How many records wait for the writer at most.
const queued = 1000

// kafka-go. It has no idempotence, and one request in flight for each partition.
type kafkaGo struct{ settings }

func (k kafkaGo) write(topic string, records iter.Seq[record], failed func(error)) {
	writer := &kafka.Writer{
		Addr:            kafka.TCP(k.servers()...),
		Topic:           topic,
		Balancer:        kafka.BalancerFunc(func(kafka.Message, ...int) int { return 0 }),
		RequiredAcks:    kafka.RequiredAcks(k.acks()),
		Compression:     kafka.Compression(k.codec()),
		BatchSize:       max(queued, k.batchRecords()),
		BatchBytes:      int64(max(1<<20, k.batchBytes())),
		MaxAttempts:     retries,
		WriteBackoffMax: backoff,
		BatchTimeout:    time.Millisecond,
		// It learns of a new leader only when its metadata expires.
		Transport: &kafka.Transport{MetadataTTL: time.Second},
	}
	defer writer.Close()
	waiting := make(chan kafka.Message, queued)
	go func() {
		defer close(waiting)
		for next := range records {
			sent := kafka.Message{Key: next.key, Value: next.value, Time: next.time}
			for _, header := range next.headers {
				sent.Headers = append(sent.Headers, kafka.Header{Key: header.name, Value: []byte(header.value)})
			}
			waiting <- sent
		}
	}()
	for first := range waiting {
		batch := []kafka.Message{first}
		for len(batch) < k.batchRecords() {
			batch = append(batch, <-waiting)
		}
		for len(waiting) > 0 && len(batch) < queued && (len(batch)+1)*len(first.Value) <= k.batchBytes() {
			batch = append(batch, <-waiting)
		}
		failed(writeBatch(writer, batch))
	}
}

// The writer itself doesn't retry while a partition has no leader.
func writeBatch(writer *kafka.Writer, batch []kafka.Message) (err error) {
	for range retries {
		var each kafka.WriteErrors
		if err = writer.WriteMessages(context.Background(), batch...); errors.As(err, &each) {
			err = errors.Join(each...)
		}
		if !errors.Is(err, protocol.ErrNoLeader) {
			break
		}
		time.Sleep(backoff)
	}
	return err
}

func (k kafkaGo) offsetAt(topic string, milliseconds int64) int64 {
	leader := must(kafka.DialLeader(context.Background(), "tcp", k.servers()[0], topic, 0))
	defer leader.Close()
	switch milliseconds {
	case earliest:
		return must(leader.ReadFirstOffset())
	case latest:
		return must(leader.ReadLastOffset())
	}
	return must(leader.ReadOffset(time.UnixMilli(milliseconds)))
}

func (k kafkaGo) read(topic string, offset int64) iter.Seq[record] {
	return func(yield func(record) bool) {
		reader := kafka.NewReader(kafka.ReaderConfig{Brokers: k.servers(), Topic: topic})
		check(reader.SetOffset(offset))
		for {
			found, err := reader.FetchMessage(context.Background())
			// After three attempts to find the leader it tells the program, and goes on trying.
			var refusal kafka.Error
			if errors.As(err, &refusal) && !refusal.Temporary() {
				log.Panic(err)
			} else if err != nil {
				log.Print(err)
				continue
			}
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

func (k kafkaGo) member(until context.Context, topic, group string, handle func(int, int64)) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: k.servers(), Topic: topic, GroupID: group, MaxWait: time.Second, CommitInterval: time.Second,
	})
	defer reader.Close()
	for until.Err() == nil {
		if found, err := reader.ReadMessage(until); err == nil {
			handle(found.Partition, found.Offset)
		} else if until.Err() == nil {
			log.Print(err)
		}
	}
}
