package audit_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"pgregory.net/rapid"
)

// runAudit audits a log with and without eviction, and panics if the reports differ.
func runAudit(entries []events.Stored) audit.Report {
	a, b := audit.New(), audit.New()
	b.Keep(memStore{}, 0)
	for i := range entries {
		a.Entry(entries[i])
		b.Entry(entries[i])
	}
	r, other := a.Report(), b.Report()
	r.State, other.State = nil, nil
	if err := b.Unread(); err != nil || !reflect.DeepEqual(r, other) {
		panic(fmt.Sprintf("%v: %+v in memory, but %+v with eviction", err, r, other))
	}
	return a.Report()
}

// memStore is an in-memory [audit.Store] that never evicts records from the state.
type memStore map[string][]byte

func (s memStore) Relieve(state *aggregate.State) error {
	state.ClearTouched()
	return nil
}

func (s memStore) Put(key string, value []byte) error {
	s[key] = bytes.Clone(value)
	if value == nil {
		delete(s, key)
	}
	return nil
}

func (s memStore) Get(key string) ([]byte, error) { return s[key], nil }

// newUniformRand returns a function that generates uniformly distributed integers in [0, n). Its
// seed is drawn from the property test.
func newUniformRand(t *rapid.T) func(n int) int {
	seed, drawn := rapid.Uint64().Draw(t, "seed"), uint64(0)
	return func(n int) int {
		drawn++
		x := (seed ^ drawn*0x9e3779b97f4a7c15) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>29) * 0x94d049bb133111eb
		return int((x ^ x>>32) % uint64(n))
	}
}

// The audit does not report any findings for a log that was written by package aggregate (invariant
// U1), and it computes the same state as the writer.
func TestValidLogsPassAudit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New()}
		w.Pick = newUniformRand(t)
		w.Calm = w.Pick(4) > 0
		for range 20 + w.Pick(250) {
			w.Step()
			if w.Pick(100) == 0 {
				w.Do(aggregate.ConfirmClock{Offset: time.Duration(w.Pick(4)) * 50 * time.Minute})
			}
		}
		r := runAudit(w.Entries)
		for _, rule := range r.Rules {
			if rule.Violations > 0 {
				t.Errorf("%s: %+v", rule.Name, *rule.First)
			}
		}
		if r.First != nil || r.Entries != int64(len(w.Entries)) || r.Digest != w.State.Digest() {
			t.Fatalf("first %+v, %d of %d entries", r.First, r.Entries, len(w.Entries))
		}
	})
}

// TestAuditHandlesAnyCorruptedLog corrupts a valid log by swapping events, duplicating them and
// changing what they refer to. The audit must read the whole log without panicking (invariant U2).
// It must also accept the unmodified log, and report a finding at or before the first event that is
// obviously out of order.
func TestAuditHandlesAnyCorruptedLog(t *testing.T) {
	disordered := 0
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New(), Calm: true}
		w.Pick = newUniformRand(t)
		for range 80 {
			w.Step()
		}
		d := newTamperedLogFromStory(&sampleLog{World: w.World})
		if r := runAudit(d.rebuildHashChain()); r.First != nil {
			t.Fatalf("finding in the unchanged log: %+v", *r.First)
		}
		var all []*events.Event
		for i := range d.log {
			for j := range d.log[i].Events {
				all = append(all, &d.log[i].Events[j])
			}
		}
		for range 1 + w.Pick(10) {
			x, y := all[w.Pick(len(all))], all[w.Pick(len(all))]
			before := *x
			switch w.Pick(3) {
			case 0:
				overwriteEvent(x, *y)
				overwriteEvent(y, before)
			case 1:
				overwriteEvent(x, *y)
			case 2:
				x.EffectID = y.EffectID
			}
		}
		a := audit.New()
		for _, e := range d.rebuildHashChain() {
			a.Entry(e)
		}
		r := a.Report()
		if r.Entries != int64(len(d.log)) || r.Events != int64(len(all)) {
			t.Fatalf("read %d of %d entries, %d of %d events", r.Entries, len(d.log), r.Events, len(all))
		}
		violated := slices.ContainsFunc(r.Rules, func(r audit.Rule) bool { return r.Violations > 0 })
		if violated != (r.First != nil) {
			t.Fatalf("the first finding is %+v, but the rules report %+v", r.First, r.Rules)
		}
		if at, found := firstOutOfOrderEvent(d.log); found {
			disordered++
			if r.First == nil || at.Less(r.First.Position) {
				t.Fatalf("event %s is out of order, but the first finding is %+v", at, r.First)
			}
		}
	})
	if disordered == 0 {
		t.Error("no damaged log had an event out of order")
	}
}

// overwriteEvent replaces one event with another. It keeps the ID and timestamp of the replaced
// event, because changing either of them would reveal the tampering.
func overwriteEvent(to *events.Event, from events.Event) {
	from.ID, from.Time = to.ID, to.Time
	*to = from
}

// firstOutOfOrderEvent returns the position of the first permit, admission, claim or settlement
// that is either a duplicate or appears before its effect was prepared.
func firstOutOfOrderEvent(log []events.Entry) (events.Position, bool) {
	type fact struct {
		effect events.EffectID
		what   events.Type
	}
	seen := map[fact]bool{}
	for i := range log {
		for j, ev := range log[i].Events {
			switch ev.Type {
			case events.TypePermitted, events.TypeAdmitted, events.TypeDispatched, events.TypeSettled:
				if seen[fact{ev.EffectID, ev.Type}] || !seen[fact{ev.EffectID, events.TypePrepared}] {
					return position(i, j), true
				}
			}
			seen[fact{ev.EffectID, ev.Type}] = true
		}
	}
	return events.Position{}, false
}

// An approval remains valid even if the policy has since been changed to allow the effect without
// approval. The log records which policy action was evaluated.
func TestApprovalStaysValidUnderNewerPolicy(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
	id := w.Do(rehearsal.Prepare(rehearsal.Producer, "charge", chargePayload, "run", "1")).EffectID
	w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy})
	if d := w.Do(w.Approve(rehearsal.Approver, id)); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	if r := runAudit(w.Entries); r.First != nil {
		t.Fatalf("%+v", *r.First)
	}
}

// A rule that had nothing to check is not reported as "ok" (invariant U4).
func TestUncheckedRuleIsNotReportedAsOK(t *testing.T) {
	for _, rule := range audit.New().Report().Rules {
		if rule.Checked != 0 || rule.Verdict() != "nothing to check" {
			t.Errorf("%s: %s after %d checks", rule.Name, rule.Verdict(), rule.Checked)
		}
	}
	verdicts := map[string]int{}
	for _, rule := range runAudit(rehearsal.New().Entries).Rules {
		verdicts[rule.Verdict()]++
	}
	if verdicts["ok"] == 0 || verdicts["nothing to check"] == 0 || verdicts["violated"] > 0 {
		t.Errorf("a log without effects: %v", verdicts)
	}
}

// The complete test scenario exercises every audit rule, and the report counts the admitted effects
// that the scenario leaves unsettled.
func TestFullScenarioExercisesEveryRule(t *testing.T) {
	s := newSampleLog()
	r := runAuditWithHead(s.Entries, computeHead(s.Entries))
	if r.First != nil {
		t.Fatalf("%+v", *r.First)
	}
	for _, rule := range r.Rules {
		if rule.Verdict() != "ok" {
			t.Errorf("%s: %s", rule.Name, rule.Verdict())
		}
	}
	if r.Open != 1 {
		t.Errorf("%d open intents, want 1 for %s", r.Open, s.open)
	}
}
