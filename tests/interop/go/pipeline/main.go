// The load of the benchmarks' part `pipeline`: one producer writes records of 1 KiB to random partitions of a
// topic, while consumers read them. It prints its figures as JSON.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"log"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	valueBytes = 1024
	patience   = time.Minute
)

type load struct {
	servers, topic                string
	partitions, readers, minBytes int
	rate, records, inFlight       int
	warmUp, length, linger        time.Duration
	began                         time.Time
}

// A tally notes the records that were acknowledged, or read. Each value begins with the time at which it was due.
type tally struct {
	lock     sync.Mutex
	all      int
	inWindow int
	delays   []time.Duration
}

func (t *tally) note(l *load, value []byte) {
	due, now := time.Duration(binary.BigEndian.Uint64(value)), time.Since(l.began)
	t.lock.Lock()
	defer t.lock.Unlock()
	t.all++
	if l.warmUp <= now && now < l.warmUp+l.length {
		t.inWindow++
	}
	if due >= l.warmUp {
		t.delays = append(t.delays, now-due)
	}
}

func (t *tally) count() int {
	t.lock.Lock()
	defer t.lock.Unlock()
	return t.all
}

func (t *tally) percentileMs(percent int) float64 {
	if len(t.delays) == 0 {
		return 0
	}
	slices.Sort(t.delays)
	return t.delays[len(t.delays)*percent/100].Seconds() * 1000
}

func (l *load) client(options ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(l.servers, ",")...),
		kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.DisableClientMetrics(),
	}
	client, err := kgo.NewClient(append(common, options...)...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func (l *load) goesOn(sent int) bool {
	if l.records > 0 {
		return sent < l.records
	}
	return time.Since(l.began) < l.warmUp+l.length
}

func (l *load) write(acks *tally) {
	client := l.client(kgo.DefaultProduceTopic(l.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(l.linger), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(2*l.inFlight))
	// Records are used again, so that the client leaves the cores to the brokers.
	unused, noise := make(chan []byte, l.inFlight), rand.NewChaCha8([32]byte{})
	for range l.inFlight {
		value := make([]byte, valueBytes)
		noise.Read(value)
		unused <- value
	}
	answered := func(record *kgo.Record, err error) {
		if err != nil {
			log.Fatal("a record has failed: ", err)
		}
		acks.note(l, record.Value)
		unused <- record.Value
	}
	for sent := 0; l.goesOn(sent); sent++ {
		record := &kgo.Record{Value: <-unused, Partition: rand.Int32N(int32(l.partitions))}
		due := time.Since(l.began)
		if l.rate > 0 {
			due = time.Duration(sent) * time.Second / time.Duration(l.rate)
			time.Sleep(time.Until(l.began.Add(due)))
		}
		binary.BigEndian.PutUint64(record.Value, uint64(due))
		client.Produce(context.Background(), record, answered)
	}
	client.Flush(context.Background())
}

func (l *load) read(reads *tally) {
	client := l.client(kgo.ConsumeTopics(l.topic), kgo.FetchMinBytes(int32(l.minBytes)),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.ConsumeStartOffset(kgo.NewOffset().AfterMilli(l.began.UnixMilli())))
	for {
		client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) { reads.note(l, record.Value) })
	}
}

func main() {
	var l load
	flag.StringVar(&l.servers, "servers", "", "HOST:PORT of the brokers, with commas between")
	flag.StringVar(&l.topic, "topic", "", "a topic that nobody else writes to")
	flag.IntVar(&l.partitions, "partitions", 1, "the partitions that get records")
	flag.IntVar(&l.readers, "readers", 1, "consumers, which each read all new records")
	flag.IntVar(&l.minBytes, "min-bytes", 1, "their fetch.min.bytes")
	flag.IntVar(&l.rate, "rate", 0, "records a second; 0 is as many as possible")
	flag.IntVar(&l.inFlight, "in-flight", 8192, "the most records without an ack")
	flag.DurationVar(&l.linger, "linger", time.Millisecond, "linger.ms")
	flag.IntVar(&l.records, "records", 0, "end after this many records, and not by time")
	flag.DurationVar(&l.warmUp, "warm-up", 2*time.Second, "the time before the measurement")
	flag.DurationVar(&l.length, "for", 10*time.Second, "the measured time")
	flag.Parse()
	debug.SetGCPercent(400)

	var acks, reads tally
	l.began = time.Now()
	time.AfterFunc(l.warmUp+l.length+patience, func() {
		log.Fatalf("%d records are acknowledged, and %d are read", acks.count(), reads.count())
	})
	for range l.readers {
		go l.read(&reads)
	}
	l.write(&acks)
	for reads.count() < acks.count()*l.readers {
		time.Sleep(10 * time.Millisecond)
	}
	if reads.count() != acks.count()*l.readers {
		log.Fatal("records were read twice")
	}
	json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"records":       float64(acks.all),
		"records_per_s": float64(acks.inWindow) / l.length.Seconds(),
		"ack_p50_ms":    acks.percentileMs(50),
		"ack_p99_ms":    acks.percentileMs(99),
		"read_p50_ms":   reads.percentileMs(50),
		"read_p99_ms":   reads.percentileMs(99),
	})
}
