// Kafka's clients in Go, with the arguments and lines of JavaClient.java after the library's name:
//
//	client LIBRARY write TOPIC NAME=VALUE…
//	client LIBRARY read TOPIC START COUNT NAME=VALUE…
//	client LIBRARY member TOPIC GROUP NAME=VALUE…
//	client franz-go worker|default-worker TOPIC QUEUE NAME=VALUE…
//	client franz-go faults TOPIC CLIENT PARTITIONS NAME=VALUE…
//	client franz-go counted SERVERS TOPIC CLIENT…
//
// A member prints the partition and offset of each record, commits, and leaves when standard input ends.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Enough to outlast an election on a slow machine.
const (
	retries = 600
	backoff = 100 * time.Millisecond
)

type header struct{ name, value string }

type record struct {
	offset     int64
	time       time.Time
	key, value []byte
	headers    []header
}

// Kafka's settings, by their names in Java.
type settings map[string]string

func (s settings) servers() []string { return strings.Split(s["bootstrap.servers"], ",") }
func (s settings) idempotent() bool  { return s["enable.idempotence"] == "true" }
func (s settings) acks() int         { return map[string]int{"0": 0, "1": 1, "all": -1}[s["acks"]] }

func (s settings) batchBytes() int {
	if size, given := s["batch.size"]; given {
		return int(number(size))
	}
	return 1_000_000
}

// How many records a batch waits for, as in librdkafka; 0 if it doesn't wait.
func (s settings) batchRecords() int {
	if count, given := s["batch.num.messages"]; given {
		return int(number(count))
	}
	return 0
}

// The codec's number in a record batch.
func (s settings) codec() int {
	return map[string]int{"none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}[s["compression.type"]]
}

// The times that stand for the two ends of a partition in ListOffsets.
const (
	latest   = -1
	earliest = -2
)

// All but member use partition 0.
type library interface {
	write(topic string, records iter.Seq[record], failed func(error))
	offsetAt(topic string, milliseconds int64) int64
	read(topic string, offset int64) iter.Seq[record]
	member(until context.Context, topic, group string, handle func(partition int, offset int64))
}

func main() {
	name, verb, topic, words := os.Args[1], os.Args[2], os.Args[3], os.Args[4:]
	given := settings{}
	for _, word := range words {
		if name, value, found := strings.Cut(word, "="); found {
			given[name] = value
		}
	}
	client := map[string]library{"franz-go": franz{given}, "sarama": saramaClient{given}, "kafka-go": kafkaGo{given}}[name]
	switch verb {
	case "write":
		write(client, topic)
	case "read":
		read(client, topic, words[0], number(words[1]))
	case "member":
		until, end := context.WithCancel(context.Background())
		go func() {
			must(io.Copy(io.Discard, os.Stdin))
			end()
		}()
		client.member(until, topic, words[0], func(partition int, offset int64) { fmt.Println(partition, offset) })
	case "worker":
		franz{given}.work(topic, words[0])
	case "default-worker":
		franz{given}.workByDefault(topic, words[0])
	case "faults":
		franz{given}.faults(topic, words[0], number(words[1]))
	case "counted":
		counted(os.Args[3], words[0], words[1:])
	default:
		log.Fatalf("unknown command %q: use write, read, member, worker, faults or counted", verb)
	}
}

// Errors are printed at the end, because the test reads nothing while it writes.
func write(client library, topic string) {
	var lock sync.Mutex
	var failures []error
	client.write(topic, input, func(err error) {
		lock.Lock()
		defer lock.Unlock()
		if err != nil {
			failures = append(failures, err)
		}
	})
	for _, err := range failures {
		fmt.Println(err)
	}
}

func input(yield func(record) bool) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		parts := strings.Split(lines.Text(), "\t")
		next := record{time: time.Now(), key: []byte(parts[1]), value: []byte(parts[2])}
		if parts[0] != "0" {
			next.time = time.UnixMilli(number(parts[0]))
		}
		for _, pair := range parts[3:] {
			name, value, _ := strings.Cut(pair, "=")
			next.headers = append(next.headers, header{name, value})
		}
		if !yield(next) {
			return
		}
	}
	check(lines.Err())
}

func read(client library, topic, start string, count int64) {
	var offset int64
	switch {
	case start == "earliest":
		offset = client.offsetAt(topic, earliest)
	case start == "latest":
		offset = client.offsetAt(topic, latest) - count
	case start[0] == '@':
		offset = client.offsetAt(topic, number(start[1:]))
	default:
		offset = number(start)
	}
	out := bufio.NewWriter(os.Stdout)
	for found := range client.read(topic, offset) {
		fmt.Fprintf(out, "%d\t%s\t%s", found.offset, found.key, found.value)
		for _, header := range found.headers {
			fmt.Fprintf(out, "\t%s=%s", header.name, header.value)
		}
		fmt.Fprintln(out)
		check(out.Flush())
		if count--; count == 0 {
			break
		}
	}
}

func number(text string) int64 { return must(strconv.ParseInt(text, 10, 64)) }

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
