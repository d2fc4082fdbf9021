package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const writeEvery = 100 * time.Millisecond

// The command `faults`, as kafka/fault_client.py describes it.
func (f franz) faults(topic, name string, partitions int64) {
	go f.produceInTurn(topic, name, partitions)
	go f.consumeAndCommit(topic, name)
	for {
		// A session ends once it has used up its retries at a paused node. An error that a node gave is a failure.
		err := f.copyInTransactions(topic, name)
		if refusal := (*kerr.Error)(nil); errors.As(err, &refusal) {
			check(err)
		}
		fmt.Println("restarted", err)
	}
}

func (f franz) produceInTurn(topic, name string, partitions int64) {
	until, end := context.WithCancel(context.Background())
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		end()
	}()
	client := f.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.StopProducerOnDataLossDetected())
	for number := int64(0); until.Err() == nil; number++ {
		next := &kgo.Record{Topic: topic, Partition: int32(number % partitions), Value: fmt.Append(nil, name, " ", number)}
		client.Produce(context.Background(), next, func(sent *kgo.Record, err error) {
			if err != nil {
				fmt.Println("failed", number, err)
			} else {
				fmt.Println("acked", sent.Partition, sent.Offset, number)
			}
		})
		time.Sleep(writeEvery)
	}
	check(client.Flush(context.Background()))
	fmt.Println("flushed")
}

func logErrors(fetches kgo.Fetches) []*kgo.Record {
	fetches.EachError(func(topic string, partition int32, err error) { log.Print(topic, partition, err) })
	return fetches.Records()
}

func (f franz) consumeAndCommit(topic, name string) {
	client := f.connect(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(name+"-readers"), kgo.DisableAutoCommit())
	for {
		records := logErrors(client.PollFetches(context.Background()))
		for _, found := range records {
			fmt.Println("read", found.Partition, found.Offset)
		}
		if err := client.CommitRecords(context.Background(), records...); err != nil {
			log.Print(err)
			continue
		}
		for _, found := range records {
			fmt.Println("committed", found.Partition, found.Offset+1)
		}
	}
}

func (f franz) copyInTransactions(topic, name string) error {
	session := must(kgo.NewGroupTransactSession(f.options(
		kgo.ConsumeTopics(topic), kgo.ConsumerGroup(name+"-copiers"), kgo.TransactionalID(name),
		kgo.TransactionTimeout(5*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)...))
	defer session.Close()
	// This aborts what an earlier session has left open. Its offsets would block the first poll until it times out.
	if _, _, err := session.Client().ProducerID(context.Background()); err != nil {
		return err
	}
	for {
		records := logErrors(session.PollFetches(context.Background()))
		if err := session.Begin(); err != nil {
			return err
		}
		var copies []*kgo.Record
		for _, found := range records {
			copies = append(copies, &kgo.Record{Topic: "copies-" + name, Partition: found.Partition, Value: found.Value})
		}
		err := session.ProduceSync(context.Background(), copies...).FirstErr()
		isCommitted, endErr := session.End(context.Background(), err == nil)
		if endErr != nil {
			return endErr
		}
		// The session returns to the committed offsets after an abort.
		if !isCommitted {
			log.Print("aborted: ", err)
			continue
		}
		for _, found := range records {
			fmt.Println("copied", found.Partition)
		}
		time.Sleep(writeEvery)
	}
}
