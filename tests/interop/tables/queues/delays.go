package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const timedTopic = "timed"

// A job's value has the time from which on it may be delivered, and whether that was a delay.
type timedJob struct {
	due       time.Time
	isDelayed bool
}

func (job timedJob) value() []byte {
	bytes := slices.Clone(value)
	binary.BigEndian.PutUint64(bytes, uint64(job.due.UnixMicro()))
	if bytes[8] = 0; job.isDelayed {
		bytes[8] = 1
	}
	return bytes
}

func timedJobOf(bytes []byte) timedJob {
	return timedJob{time.UnixMicro(int64(binary.BigEndian.Uint64(bytes))), bytes[8] == 1}
}

// The times from due to delivery, of undelayed and of delayed jobs.
type lateness struct {
	sync.Mutex
	times map[bool][]time.Duration
}

func (l *lateness) note(bytes []byte) {
	job := timedJobOf(bytes)
	l.Lock()
	defer l.Unlock()
	l.times[job.isDelayed] = append(l.times[job.isDelayed], time.Since(job.due))
}

// Writes an undelayed job every 50 ms, and returns the sorted times of all that were delivered meanwhile.
func (l *lateness) measure(one system, topic string, length time.Duration) (undelayed, delayed []time.Duration) {
	l.Lock()
	clear(l.times)
	l.Unlock()
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		one.writeTimed(topic, []timedJob{{due: time.Now()}})
	}
	l.Lock()
	defer l.Unlock()
	return slices.Sorted(slices.Values(l.times[false])), slices.Sorted(slices.Values(l.times[true]))
}

func percentile(sorted []time.Duration, share float64) float64 {
	return sorted[int(share*float64(len(sorted)-1))].Seconds() * 1e3
}

// Prints, in milliseconds: the p99 of an undelayed job in the empty queue, and beside so many
// waiting ones; and the least, median and p99 of their lateness. They become due within an hour.
func precision(one system, waiting int, length time.Duration) {
	const topic, queue = timedTopic, "timed"
	one.createTopic(topic, 6)
	one.createQueue(queue, topic, delaying)
	late := &lateness{times: map[bool][]time.Duration{}}
	for range 4 {
		worker := one.worker(queue, topic, byDefault)
		go func() {
			for {
				worker.work(context.Background(), func(bytes []byte) {
					late.note(bytes)
					workOn(bytes)
				})
			}
		}()
	}
	// The workers join meanwhile.
	late.measure(one, topic, 15*time.Second)
	alone, _ := late.measure(one, topic, length)

	first := time.Now().Add(time.Minute).Truncate(time.Millisecond)
	jobs := make([]timedJob, waiting)
	for at := range jobs {
		jobs[at] = timedJob{first.Add(rand.N(59 * time.Minute).Truncate(time.Millisecond)), true}
	}
	one.writeTimed(topic, jobs)
	time.Sleep(time.Until(first))
	beside, delayed := late.measure(one, topic, length)
	fmt.Println(percentile(alone, 0.99), percentile(beside, 0.99),
		percentile(delayed, 0), percentile(delayed, 0.5), percentile(delayed, 0.99))
}
