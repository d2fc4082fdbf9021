// Checks a table's history, as JSON lines on standard input, with Porcupine.
// Unlike dlog's own checker, it doesn't see the log: it searches for an order.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	absent = -1
	// The revision of a put whose answer was lost, until somebody sees it.
	unseen = -2
)

type operation struct {
	Key, Began, Ended, Value, Wanted, Revision int64
	Writes                                     bool
	Condition, Told                            string
}

type register struct {
	value, revision int64
	// The highest revision so far, deletes included.
	highest int64
}

func (o operation) holds(r register) bool {
	switch o.Condition {
	case "exists":
		return r.revision != absent
	case "revision":
		return r.revision == o.Wanted
	}
	return true
}

func (o operation) apply(r register, revision int64) register {
	highest := max(r.highest, revision)
	if o.Value == absent {
		revision = absent
	}
	return register{o.Value, revision, highest}
}

func step(state, input, _ any) (bool, any) {
	r, o := state.(register), input.(operation)
	switch o.Told {
	case "written":
		return o.holds(r) && o.Revision > r.highest, o.apply(r, o.Revision)
	case "unknown":
		if o.holds(r) {
			r = o.apply(r, unseen)
		}
		return true, r
	}
	if r.revision == unseen && o.Revision > r.highest {
		r.revision, r.highest = o.Revision, o.Revision
	}
	if o.Writes {
		return r.revision == o.Revision && !o.holds(r), r
	}
	return r.revision == o.Revision && r.value == o.Value, r
}

func main() {
	histories, count := map[int64][]porcupine.Operation{}, 0
	for lines := json.NewDecoder(os.Stdin); lines.More(); count++ {
		var o operation
		if err := lines.Decode(&o); err != nil {
			log.Fatal(err)
		}
		if o.Told == "unknown" {
			// The write may take effect at any later time, or after all others, which is never.
			o.Ended = math.MaxInt64
		}
		histories[o.Key] = append(histories[o.Key], porcupine.Operation{Input: o, Call: o.Began, Return: o.Ended})
	}
	if count == 0 {
		log.Fatal("the history is empty")
	}
	model := porcupine.Model{Init: func() any { return register{absent, absent, absent} }, Step: step}
	for key, history := range histories {
		if result := porcupine.CheckOperationsTimeout(model, history, time.Minute); result != porcupine.Ok {
			log.Fatalf("key %d: %s", key, result)
		}
	}
	fmt.Printf("Porcupine: %d operations on %d keys are linearizable\n", count, len(histories))
}
