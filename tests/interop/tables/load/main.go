// The load of `dlog bench kv` for etcd and NATS KV, through their own clients.
//
//	load etcd|nats SERVERS KEYS
//
// It fills the keys. Then it answers each line "OPERATION CLIENTS SECONDS" with a line of JSON.
package main

import (
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	etcd "go.etcd.io/etcd/client/v3"
)

// Each operation takes a key and its revision, and returns its revision.
type operations map[string]func(key string, revision int64) (int64, error)

var (
	ctx   = context.Background()
	value = make([]byte, 1024)
)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

// Waits for a cluster that is still starting.
func eventually[T any](try func() (T, error)) T {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		if result, err := try(); err == nil || time.Now().After(deadline) {
			return must(result, err)
		}
	}
}

func openEtcd(servers []string) operations {
	client, text := must(etcd.New(etcd.Config{Endpoints: servers})), string(value)
	client.SetEndpoints(eventually(func() (string, error) {
		for _, server := range servers {
			if status, err := client.Status(ctx, server); err == nil && status.Leader == status.Header.MemberId {
				return server, nil
			}
		}
		return "", errors.New("etcd has no leader")
	}))
	return operations{
		"put": func(key string, _ int64) (int64, error) {
			return must(client.Put(ctx, key, text)).Header.Revision, nil
		},
		"swap": func(key string, revision int64) (int64, error) {
			unchanged := etcd.Compare(etcd.ModRevision(key), "=", revision)
			answer := must(client.Txn(ctx).If(unchanged).Then(etcd.OpPut(key, text)).Commit())
			if !answer.Succeeded {
				return 0, errors.New("a swap has failed")
			}
			return answer.Header.Revision, nil
		},
		"get": func(key string, _ int64) (int64, error) {
			return must(client.Get(ctx, key)).Kvs[0].ModRevision, nil
		},
		"get-committed": func(key string, _ int64) (int64, error) {
			return must(client.Get(ctx, key, etcd.WithSerializable())).Kvs[0].ModRevision, nil
		},
	}
}

func openNats(servers []string) operations {
	connect := func(server string) jetstream.JetStream {
		connection := eventually(func() (*nats.Conn, error) { return nats.Connect(server) })
		return must(jetstream.New(connection))
	}
	first := connect(servers[0])
	eventually(func() (jetstream.KeyValue, error) {
		return first.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "bench", Replicas: 3})
	})
	// Each server's name is its index.
	leader := must(strconv.Atoi(must(first.Stream(ctx, "KV_bench")).CachedInfo().Cluster.Leader))
	bucket := must(connect(servers[leader]).KeyValue(ctx, "bench"))
	return operations{
		"put": func(key string, _ int64) (int64, error) {
			next, err := bucket.Put(ctx, key, value)
			return int64(next), err
		},
		"swap": func(key string, revision int64) (int64, error) {
			next, err := bucket.Update(ctx, key, value, uint64(revision))
			return int64(next), err
		},
		"get-committed": func(key string, revision int64) (int64, error) {
			_, err := bucket.Get(ctx, key)
			return revision, err
		},
	}
}

func inParallel(clients int, work func(client int)) {
	var all sync.WaitGroup
	for client := range clients {
		all.Go(func() { work(client) })
	}
	all.Wait()
}

func main() {
	must(crand.Read(value))
	open := map[string]func([]string) operations{"etcd": openEtcd, "nats": openNats}[os.Args[1]]
	store, revisions := open(strings.Split(os.Args[2], ",")), make([]int64, must(strconv.Atoi(os.Args[3])))
	operate := func(operation string, key int) {
		revisions[key] = must(store[operation](fmt.Sprintf("dlog-bench/%010d", key), revisions[key]))
	}
	inParallel(256, func(client int) {
		for key := client; key < len(revisions); key += 256 {
			operate("put", key)
		}
	})
	fmt.Println("filled")
	for {
		var operation string
		var clients, seconds int
		if _, err := fmt.Scan(&operation, &clients, &seconds); err != nil {
			return
		}
		start, times := time.Now().Add(time.Second), make([][]time.Duration, clients)
		inParallel(clients, func(client int) {
			for began := time.Now(); began.Sub(start).Seconds() < float64(seconds); began = time.Now() {
				operate(operation, client+clients*rand.N(len(revisions)/clients))
				if began.After(start) {
					times[client] = append(times[client], time.Since(began))
				}
			}
		})
		all := slices.Concat(times...)
		slices.Sort(all)
		fmt.Printf("{\"records_per_s\":%d,\"p50_ms\":%f}\n", len(all)/seconds, all[len(all)/2].Seconds()*1e3)
	}
}
