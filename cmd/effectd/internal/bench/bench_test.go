package bench

import (
	"encoding/json/v2"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestMain(m *testing.M) {
	os.Setenv("EFFECTD_BACKUP_KEYS", "false") // most benchmarks of a backup need no root key
	goleak.VerifyTestMain(m)
}

// Even a very short run sends and settles each effect exactly once, reports every measurement, and
// does not leave any files behind (invariants B2 and B3).
func TestRun(t *testing.T) {
	dir := t.TempDir()
	var mu sync.Mutex
	sends := map[string]int{}
	steps, last := 0, 0
	result, err := Run(t.Context(), Options{InFlight: []int{8, 1}, Duration: time.Millisecond, WarmUp: 10 * time.Millisecond, Dir: dir,
		Progress: func(_ string, done, total int) { steps, last = done+1, total },
		sent: func(r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			sends[r.Header.Get("Idempotency-Key")]++
		}})
	if err != nil {
		t.Fatal(err)
	}
	if steps != last || last == 0 {
		t.Errorf("%d of %d steps were reported", steps, last)
	}
	if len(sends) == 0 {
		t.Error("nothing was sent")
	}
	for key, n := range sends {
		if n != 1 {
			t.Errorf("the key %q was sent %d times, want once", key, n)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
	checkResultFields(t, result)
}

// checkResultFields checks that the result has a positive number for each field listed in
// docs/reference/commands.md.
func checkResultFields(t *testing.T, result Result) {
	t.Helper()
	text, err := json.Marshal(result)
	if err != nil {
		t.Fatal(err)
	}
	var got map[string]any
	if err := json.Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}
	positive := func(o map[string]any, name string) {
		t.Helper()
		if v, ok := o[name].(float64); !ok || v <= 0 {
			t.Errorf("%s is %v", name, o[name])
		}
	}
	positive(got, "raw_publish_per_s")
	rows, _ := got["rows"].([]any)
	if len(rows) != 2 {
		t.Fatalf("%d rows: %s", len(rows), text)
	}
	for i, inFlight := range []float64{1, 8} {
		row := rows[i].(map[string]any)
		if row["in_flight"] != inFlight {
			t.Errorf("row %d has in_flight %v", i, row["in_flight"])
		}
		for _, name := range []string{"effects_per_s", "bare_per_s", "ratio", "entries_per_effect", "bare_entries_per_effect", "log_bytes_per_effect"} {
			positive(row, name)
		}
		for _, name := range []string{"admitted_ms", "settled_ms"} {
			q, _ := row[name].(map[string]any)
			positive(q, "p50")
			positive(q, "p99")
		}
	}
}

func TestRunRejectsInvalidOptions(t *testing.T) {
	for _, o := range []Options{{InFlight: []int{0}}, {InFlight: []int{MaxInFlight + 1}}, {Duration: -1}, {Duration: time.Hour}, {WarmUp: -1}} {
		if _, err := Run(t.Context(), o); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}

func TestQuantiles(t *testing.T) {
	var latencies []time.Duration
	for i := 200; i > 0; i-- {
		latencies = append(latencies, time.Duration(i)*time.Millisecond)
	}
	if got, want := computeQuantiles(latencies), (Quantiles{P50: 100, P99: 198}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got := computeQuantiles([]time.Duration{time.Second}); got != (Quantiles{P50: 1000, P99: 1000}) {
		t.Errorf("one sample: %+v", got)
	}
	if got := computeQuantiles(nil); got != (Quantiles{}) {
		t.Errorf("no samples: %+v", got)
	}
}

// An unexpected reply aborts the measurement.
func TestUnexpectedReplyIsAnError(t *testing.T) {
	good := wire.Effect{EffectID: "e", State: wire.StateSettled, Outcome: events.OutcomeSucceeded, Receipt: &events.Receipt{}}
	l := workload{wait: wire.WaitTerminal}
	if err := l.checkReply(&good); err != nil {
		t.Error(err)
	}
	for name, spoil := range map[string]func(*wire.Effect){
		"a repeat":   func(e *wire.Effect) { e.Repeat = true },
		"no receipt": func(e *wire.Effect) { e.Receipt = nil },
		"unknown":    func(e *wire.Effect) { e.State = wire.StateUnknown },
		"failed":     func(e *wire.Effect) { e.Outcome = events.OutcomeFailed },
	} {
		bad := good
		if spoil(&bad); l.checkReply(&bad) == nil {
			t.Errorf("%s passes", name)
		}
	}
}

func TestCheckpointsAreNotCountedTwice(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"projection", "checkpoint", "tree"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	table := filepath.Join(dir, "projection", "1.sst")
	err := errors.Join(os.WriteFile(table, make([]byte, 100), 0o600), os.Link(table, filepath.Join(dir, "checkpoint", "1.sst")),
		os.WriteFile(filepath.Join(dir, "tree", "1.sst"), make([]byte, 10), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if size, err := dirSize(dir); size != 110 || err != nil {
		t.Errorf("dirSize = %d, %v, want 110", size, err)
	}
}
