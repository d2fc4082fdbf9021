// A load of the benchmarks: producers write records of 1 KiB, or flights, to random partitions of a topic,
// while consumers read them. It prints its figures as JSON.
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
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	valueBytes = 1024
	dueBytes   = 8
	patience   = time.Minute
)

type load struct {
	servers, topic, certificates  string
	partitions, readers, minBytes int
	rate, records, inFlight       int
	producers, batchBytes         int
	lz4                           bool
	flights                       [][]byte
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
	if l.certificates != "" {
		common = append(common, kgo.DialTLSConfig(readCertificates(l.certificates)))
	}
	return must(kgo.NewClient(append(common, options...)...))
}

func (l *load) goesOn(sent int) bool {
	if l.records > 0 {
		return sent < l.records
	}
	return time.Since(l.began) < l.warmUp+l.length
}

// The producers take turns: each sends every nth record, beginning with its own number.
func (l *load) write(producer int, acks *tally) {
	codec := kgo.NoCompression()
	if l.lz4 {
		codec = kgo.Lz4Compression()
	}
	client := l.client(kgo.DefaultProduceTopic(l.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(l.linger), kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(int32(l.batchBytes)),
		kgo.MaxBufferedRecords(2*l.inFlight))
	// Records are used again, so that the client leaves the cores to the brokers.
	unused, noise := make(chan []byte, l.inFlight), rand.NewChaCha8([32]byte{})
	for range l.inFlight {
		value := make([]byte, dueBytes)
		if l.flights == nil {
			value = make([]byte, valueBytes)
			noise.Read(value)
		}
		unused <- value
	}
	answered := func(record *kgo.Record, err error) {
		if err != nil {
			log.Fatal("a record has failed: ", err)
		}
		acks.note(l, record.Value)
		unused <- record.Value
	}
	for sent := producer; l.goesOn(sent); sent += l.producers {
		record := &kgo.Record{Value: <-unused, Partition: rand.Int32N(int32(l.partitions))}
		due := time.Since(l.began)
		if l.rate > 0 {
			due = time.Duration(sent) * time.Second / time.Duration(l.rate)
			time.Sleep(time.Until(l.began.Add(due)))
		}
		if l.flights != nil {
			record.Value = append(record.Value[:dueBytes], l.flights[sent%len(l.flights)]...)
		}
		binary.BigEndian.PutUint64(record.Value, uint64(due))
		client.Produce(context.Background(), record, answered)
	}
	client.Flush(context.Background())
}

// Consumers get these before the load begins. One that searched by time could pass the first records.
func (l *load) endOffsets() map[int32]kgo.Offset {
	client, request := l.client(), kmsg.NewPtrListOffsetsRequest()
	defer client.Close()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: l.topic}}
	for index := range int32(l.partitions) {
		latest := kmsg.ListOffsetsRequestTopicPartition{Partition: index, CurrentLeaderEpoch: -1, Timestamp: -1}
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, latest)
	}
	ends := map[int32]kgo.Offset{}
	for began := time.Now(); time.Since(began) < patience; time.Sleep(100 * time.Millisecond) {
		answer, err := request.RequestWith(context.Background(), client)
		if err != nil {
			continue
		}
		for _, partition := range answer.Topics[0].Partitions {
			if partition.ErrorCode == 0 {
				ends[partition.Partition] = kgo.NewOffset().At(partition.Offset)
			}
		}
		if len(ends) == l.partitions {
			return ends
		}
	}
	panic("a partition has no leader")
}

func (l *load) read(from map[int32]kgo.Offset, reads *tally) {
	client := l.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{l.topic: from}),
		kgo.FetchMinBytes(int32(l.minBytes)), kgo.FetchMaxWait(500*time.Millisecond))
	for {
		client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) { reads.note(l, record.Value) })
	}
}

// A short wait keeps a partition that is read to its end from holding up the others.
func (l *load) readBacklog(records int) {
	client := l.client(kgo.ConsumeTopics(l.topic), kgo.FetchMaxWait(10*time.Millisecond))
	for records > 0 {
		records -= client.PollFetches(context.Background()).NumRecords()
	}
	json.NewEncoder(os.Stdout).Encode(map[string]float64{"seconds": time.Since(l.began).Seconds()})
}

func main() {
	var l load
	flag.StringVar(&l.servers, "servers", "", "HOST:PORT of the brokers, with commas between")
	flag.StringVar(&l.topic, "topic", "", "a topic that nobody else writes to")
	flag.IntVar(&l.partitions, "partitions", 1, "the partitions that get records")
	flag.IntVar(&l.readers, "readers", 1, "consumers, which each read all new records")
	flag.IntVar(&l.minBytes, "min-bytes", 1, "their fetch.min.bytes")
	flag.IntVar(&l.rate, "rate", 0, "records a second of all producers; 0 is as many as possible")
	flag.IntVar(&l.inFlight, "in-flight", 8192, "the most records of a producer without an ack")
	flag.DurationVar(&l.linger, "linger", time.Millisecond, "linger.ms")
	flag.IntVar(&l.records, "records", 0, "end after this many records, and not by time")
	flag.DurationVar(&l.warmUp, "warm-up", 2*time.Second, "the time before the measurement")
	flag.DurationVar(&l.length, "for", 10*time.Second, "the measured time")
	flag.IntVar(&l.producers, "producers", 1, "producers, which each have their own connections")
	flag.IntVar(&l.batchBytes, "batch-bytes", 1_000_000, "batch.size")
	flag.BoolVar(&l.lz4, "lz4", false, "compress the batches")
	flag.StringVar(&l.certificates, "tls", "", "a folder with ca.crt, and with a key and its certificate in client.pem")
	flights := flag.Bool("flights", false, "send the lines of the gzip file that DLOG_FLIGHTS names")
	backlog := flag.Int("backlog", 0, "only read this many records from the topic's start")
	flag.Parse()
	if *flights {
		l.flights = readLines(os.Getenv("DLOG_FLIGHTS"))
	}
	debug.SetGCPercent(400)

	var acks, reads tally
	ends := l.endOffsets()
	l.began = time.Now()
	time.AfterFunc(l.warmUp+l.length+patience, func() {
		log.Fatalf("%d records are acknowledged, and %d are read", acks.count(), reads.count())
	})
	if *backlog > 0 {
		l.readBacklog(*backlog)
		return
	}
	for range l.readers {
		go l.read(ends, &reads)
	}
	var writing sync.WaitGroup
	for producer := range l.producers {
		writing.Go(func() { l.write(producer, &acks) })
	}
	writing.Wait()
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
