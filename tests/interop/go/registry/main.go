// franz-go's client for schema registries, and a load of lookups:
//
//	registry check URL              uses an empty registry, and fails at a wrong answer
//	registry load URL IDS CLIENTS   prints how many lookups by id are answered in a second
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"reflect"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

const loadTime = 3 * time.Second

func main() {
	switch url := os.Args[2]; os.Args[1] {
	case "check":
		check(must(sr.NewClient(sr.URLs(url))))
	case "load":
		fmt.Println(load(url, must(strconv.Atoi(os.Args[3])), must(strconv.Atoi(os.Args[4]))))
	default:
		log.Fatalf("unknown command %q: use check or load", os.Args[1])
	}
}

func must[T any](value T, err error) T {
	expect(err, nil)
	return value
}

func expect(found, wanted any) {
	if !reflect.DeepEqual(found, wanted) {
		log.Panicf("%+v is not %+v", found, wanted)
	}
}

func code[T any](_ T, err error) int {
	var refusal *sr.ResponseError
	expect(errors.As(err, &refusal), true)
	return refusal.ErrorCode
}

func check(client *sr.Client) {
	ctx := context.Background()
	part := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Part { int32 n = 1; }`}
	whole := sr.Schema{
		Type:       sr.TypeProtobuf,
		Schema:     `syntax = "proto3"; import "a/part.proto"; message Whole { Part part = 1; }`,
		References: []sr.SchemaReference{{Name: "a/part.proto", Subject: "a/part.proto", Version: 1}},
	}
	expect(must(client.CreateSchema(ctx, "a/part.proto", part)).ID, 1)
	added := must(client.CreateSchema(ctx, "whole", whole))
	expect(added.Schema, whole)
	expect(must(client.LookupSchema(ctx, "whole", whole)), added)
	expect(must(client.SchemaByID(ctx, 2)), whole)
	expect(must(client.SchemaByGUID(ctx, added.GUID)).Schema, whole)
	expect(must(client.SchemaTextByID(ctx, 2)), whole.Schema)
	expect(must(client.SchemaTextByVersion(ctx, "whole", -1)), whole.Schema)
	expect(must(client.SchemaReferences(ctx, "a/part.proto", 1)), []sr.SubjectSchema{added})
	expect(must(client.SubjectsByID(ctx, 2)), []string{"whole"})
	expect(len(must(client.AllSchemas(ctx))), 2)
	expect(len(must(client.SupportedTypes(ctx))), 3)
	expect(must(client.Contexts(ctx)), []string{"."})

	long, text := sr.Schema{Schema: `"long"`}, sr.Schema{Schema: `"string"`}
	must(client.CreateSchema(ctx, "number", long))
	verdict := must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "number", -2, text))
	expect([]any{verdict.Is, len(verdict.Messages)}, []any{false, 1})
	expect(code(client.CreateSchema(ctx, "number", text)), 40901)
	expect(client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, "number")[0].Level, sr.CompatNone)
	expect(must(client.CreateSchema(ctx, "number", text)).Version, 2)
	expect(client.ResetCompatibility(ctx, "number")[0].Err, nil)
	expect(client.Compatibility(sr.WithParams(ctx, sr.DefaultToGlobal), "number")[0].Level, sr.CompatBackward)

	expect(client.SetMode(ctx, sr.ModeImport, "moved")[0].Mode, sr.ModeImport)
	moved := must(client.CreateSchemaWithIDAndVersion(ctx, "moved", sr.Schema{Type: sr.TypeJSON, Schema: "{}"}, 500, 7))
	expect([]int{moved.ID, moved.Version}, []int{500, 7})
	expect(client.ResetMode(ctx, "moved")[0].Err, nil)
	expect(client.Mode(ctx)[0].Mode, sr.ModeReadWrite)

	expect(code(client.DeleteSubject(ctx, "a/part.proto", sr.SoftDelete)), 42206)
	expect(client.DeleteSchema(ctx, "number", 1, sr.SoftDelete), nil)
	expect(must(client.SubjectVersions(ctx, "number")), []int{2})
	expect(must(client.DeleteSubject(ctx, "number", sr.SoftDelete)), []int{2})
	expect(must(client.DeleteSubject(ctx, "number", sr.HardDelete)), []int{1, 2})
	expect(must(client.Subjects(sr.WithParams(ctx, sr.ShowDeleted))), []string{"a/part.proto", "moved", "whole"})
}

func load(url string, ids, clients int) float64 {
	client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients, DisableCompression: true}}
	var count atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for range clients {
		all.Go(func() {
			for time.Since(began) < loadTime {
				answer := must(client.Get(fmt.Sprintf("%s/schemas/ids/%d", url, count.Add(1)%int64(ids)+1)))
				must(io.Copy(io.Discard, answer.Body))
				answer.Body.Close()
				expect(answer.StatusCode, http.StatusOK)
			}
		})
	}
	all.Wait()
	return float64(count.Load()) / time.Since(began).Seconds()
}
