// The loads of `make bench SUITE=queues`, through franz-go or the client of NATS.
//
//	queues kafka|nats SERVERS [ordered|delaying]
//
// It answers each line "TOPIC PARTITIONS JOBS WORKERS TAKE SECONDS" with a number. A new topic gets
// so many jobs first, and each line has a new queue. With jobs, the number is the rate of confirmed
// accepts. Without, it is the median time in milliseconds from a write to its confirmed accept.
// With `delaying`, it reads no lines, and prints the figures of delays.go.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// What a queue does beyond the usual.
const (
	ordered  = "ordered"
	delaying = "delaying"
)

type system interface {
	createTopic(topic string, partitions int)
	// Writes so many jobs, and waits until they are stored.
	write(topic string, jobs int)
	writeTimed(topic string, jobs []timedJob)
	createQueue(queue, topic, kind string)
	worker(queue, topic string, take int) worker
}

type worker interface {
	// Takes jobs, accepts them, and returns their number once that is confirmed. `got` sees each value.
	work(until context.Context, got func([]byte)) int
	close()
}

var (
	ctx   = context.Background()
	value = make([]byte, 1024)
)

// With this take, a worker has its client's defaults, and works on each job.
const byDefault = 0

func ignore([]byte) {}

func workOn([]byte) { time.Sleep(5 * time.Millisecond) }

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}

// Waits for a cluster that is still starting.
func eventually(try func() error) {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		if err := try(); err == nil || time.Now().After(deadline) {
			check(err)
			return
		}
	}
}

func latency(one system, topic string, only worker, length time.Duration) float64 {
	var times []time.Duration
	for end := time.Now().Add(time.Hour); time.Now().Before(end); {
		began := time.Now()
		var written sync.WaitGroup
		written.Go(func() { one.write(topic, 1) })
		for only.work(ctx, ignore) == 0 {
		}
		times = append(times, time.Since(began))
		written.Wait()
		// The first job waits until the worker has joined.
		if len(times) == 1 {
			end = time.Now().Add(length)
		}
	}
	slices.Sort(times)
	return times[len(times)/2].Seconds() * 1e3
}

// The time begins once every worker has had a job, and ends before a partition can run dry.
func rate(workers []worker, got func([]byte), jobs int, length time.Duration) float64 {
	var joined, ended sync.WaitGroup
	var before, done atomic.Int64
	for _, one := range workers {
		joined.Go(func() {
			for count := 0; count == 0; before.Add(int64(count)) {
				count = one.work(ctx, got)
			}
		})
	}
	joined.Wait()
	began := time.Now()
	until, end := context.WithTimeout(ctx, length)
	defer end()
	for _, one := range workers {
		ended.Go(func() {
			for until.Err() == nil {
				if before.Load()+done.Add(int64(one.work(until, got))) > int64(jobs)*2/3 {
					end()
				}
			}
		})
	}
	<-until.Done()
	result := float64(done.Load()) / time.Since(began).Seconds()
	ended.Wait()
	return result
}

func main() {
	must(rand.Read(value))
	one := map[string]func([]string) system{"kafka": openKafka, "nats": openNats}[os.Args[1]](strings.Split(os.Args[2], ","))
	kind := strings.Join(os.Args[3:], "")
	if kind == delaying {
		precision(one, 100_000, 30*time.Second)
		return
	}
	made := map[string]bool{}
	for number := 0; ; number++ {
		var topic string
		var partitions, jobs, count, take, seconds int
		if _, err := fmt.Scan(&topic, &partitions, &jobs, &count, &take, &seconds); err != nil {
			return
		}
		queue, length := fmt.Sprint("queue", number), time.Duration(seconds)*time.Second
		if jobs == 0 {
			topic += queue
		}
		if !made[topic] {
			made[topic] = true
			one.createTopic(topic, partitions)
			one.write(topic, jobs)
		}
		one.createQueue(queue, topic, kind)
		workers := make([]worker, count)
		for at := range workers {
			workers[at] = one.worker(queue, topic, take)
		}
		var result float64
		if jobs == 0 {
			result = latency(one, topic, workers[0], length)
		} else if take == byDefault {
			result = rate(workers, workOn, jobs, length)
		} else {
			result = rate(workers, ignore, jobs, length)
		}
		var closed sync.WaitGroup
		for _, each := range workers {
			closed.Go(each.close)
		}
		closed.Wait()
		fmt.Println(result)
	}
}
