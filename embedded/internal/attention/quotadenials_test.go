package attention

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (w *ledger) quotaDenial(task events.TaskID, step events.CausalID, limit *events.TaskLimit) *wire.Denial {
	return &wire.Denial{Tenant: "main", Principal: "producer", Operation: "bill", Code: wire.LimitExceeded, Time: w.At, RunID: "run", CausalID: step,
		Shortfall: &events.Shortfall{TaskID: task, Unit: "effects", Limit: limit}}
}

func TestQuotaDenialsNameTheirTasks(t *testing.T) {
	w := newLedger(t)
	daily := &events.TaskLimit{Unit: "effects", Max: 5, Window: "24h"}
	ofResource := &events.TaskLimit{Unit: "effects", Max: 5, Window: "24h", Per: events.PerResource}
	x := Sources{Denials: []*wire.Denial{w.quotaDenial("t", "1", daily), w.quotaDenial("t", "2", daily), w.quotaDenial("gone", "3", nil),
		w.quotaDenial("shared", "4", ofResource)}}
	message := w.report(x, &rehearsal.Operator).Items[0].Message
	for _, want := range []string{"2 requests of task t exceeded its own limit", "1 request of task gone exceeded its own budget",
		"effectd task amend t --limit effects=N/24h", "the producer must publish them again"} {
		if !strings.Contains(message, want) {
			t.Errorf("message = %q, want %q in it", message, want)
		}
	}
	if strings.Contains(message, "shared") || strings.Contains(message, "amend gone") {
		t.Errorf("message = %q, want no task for a limit per resource, and no amendment of a task that has ended", message)
	}
}

func TestDeniedRetryNeedsAttentionUntilItsNextAttempt(t *testing.T) {
	w := newLedger(t)
	first := w.submit(101)
	w.Tick(w.State.Effect(first).ExpiresAt().Sub(w.At) + time.Second)
	d := w.quotaDenial("t", "1", nil)
	d.RetryOf = first
	if !IsOpenDenial(w.State, d) {
		t.Error("the denied retry needs no attention, want it to")
	}
	retry := w.request(101)
	retry.RetryOf = first
	if w.do(retry) == first || IsOpenDenial(w.State, d) {
		t.Error("the denial still needs attention after the retry, want it closed")
	}
}
