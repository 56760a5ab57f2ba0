package aggregate_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// This file tests the logs in rehearsal/logs, which 0.10.0's writer made in each log format.
//
// To record the logs of a new format and their facts at its release, raise newestReleasedFormat, and run
//
//	go test ./aggregate -run TestReleasedFormatKeepsItsDecisions -record
//	go test ./aggregate -run TestRecordedLogs -record

var record = flag.Bool("record", false, "write the missing logs of the newest format, and the missing facts")

// recordIfMissing creates a file with -record. A recording is never replaced.
func recordIfMissing(t *testing.T, file string, data []byte) {
	t.Helper()
	if _, err := os.Stat(file); !*record || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, data, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// recordedLogs returns the names of a format's logs.
func recordedLogs(t *testing.T, format int) (names []string) {
	t.Helper()
	files, err := fs.Glob(os.DirFS("rehearsal/logs"), fmt.Sprintf("format%d/*.jsonl.zst", format))
	if len(files) == 0 {
		t.Fatalf("format %d has no recorded logs: %v", format, err)
	}
	for _, file := range files {
		names = append(names, strings.TrimSuffix(file, ".jsonl.zst"))
	}
	return names
}

// Every log that a release wrote still folds to what its users saw, passes the audit, switches to the newest
// format, and takes new work.
func TestRecordedLogs(t *testing.T) {
	for format := 1; format <= newestReleasedFormat; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			var facts []string
			missing, open := loadReleasedEventTypes(t, format), map[wire.State]int{}
			for _, name := range recordedLogs(t, format) {
				log := rehearsal.Recorded(name).Entries
				for _, entry := range log {
					for _, ev := range entry.Events {
						delete(missing, "event."+string(ev.Type))
					}
				}
				for _, length := range cutsOf(log, format) {
					w, where := rehearsal.Resume(log[:length]), fmt.Sprintf("%s at entry %d", name, length)
					facts = append(facts, factsOf(t, w, where)...)
					w.Upgrade()
					if got := w.State.Format(); got != events.NewestLogFormat {
						t.Fatalf("%s: format after the upgrade = %d, want %d", where, got, events.NewestLogFormat)
					}
					facts = append(facts, factsOf(t, w, where+" and upgraded")...)
					finishOpenEffects(t, w, where, open)
					doNewWork(t, w)
					if faults := w.State.Check(); len(faults) > 0 {
						t.Errorf("%s: faults = %v, want none", where, faults)
					}
					checkAuditAndDigest(t, w)
				}
			}
			compareFacts(t, format, facts)
			if len(missing) > 0 {
				t.Errorf("the logs lack the events %v, want every event of the format", slices.Sorted(maps.Keys(missing)))
			}
			for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted, wire.StateDispatched, wire.StateUnknown} {
				if open[state] == 0 {
					t.Errorf("no effect was %s at an upgrade, want some", state)
				}
			}
		})
	}
}

// cutsOf returns the lengths at which a log is upgraded: its whole length, and the one at which its open
// effects are in the most states while it has the given format.
func cutsOf(log []events.Stored, format int) []int {
	s, best, most := aggregate.New(), len(log), 0
	for i := range log {
		s.Apply(&log[i])
		states := map[wire.State]bool{}
		s.EachEffect(func(e *aggregate.Effect) bool {
			states[e.State] = true
			return true
		})
		if len(states) >= most && log[i].V == format {
			best, most = i+1, len(states)
		}
	}
	return slices.Compact([]int{best, len(log)})
}

// The members of an effect and of a task that users rely on.
var (
	effectFacts = []string{"run_id", "causal_id", "retry_number", "state", "outcome", "reason", "completion", "provider_ref", "max_cost", "cost",
		"idempotency_key", "business_key", "duplicate_of", "advice", "fate", "retryable", "replaceable", "charged", "undone", "contradictions_open"}
	taskFacts = []string{"closed", "exposure", "budgets", "limits", "expires_at"}
)

// factsOf returns a line for each effect of the log and for each task.
func factsOf(t *testing.T, w *rehearsal.World, where string) (facts []string) {
	t.Helper()
	s, at := w.State, w.At.Add(2*aggregate.AttentionGrace)
	for _, entry := range w.Entries {
		for _, ev := range entry.Events {
			if ev.Type != events.TypePrepared {
				continue
			}
			var view *wire.Effect
			if e := s.Effect(ev.EffectID); e != nil {
				view = s.View(e, w.At)
			} else {
				view = s.CollectedView(s.CausalOf(ev.EffectID))
			}
			if view.IsBeingQueried() {
				view.Advice = wire.AdviceAskOperator // the advice that decisions read, and that the releases showed
			}
			var cause wire.AttentionCause
			if c := s.ConcernAt(ev.EffectID, aggregate.Wait{}, at); c != nil {
				cause = c.Cause
			}
			facts = append(facts, fmt.Sprintf("%s: effect %s%s latest=%s not_done=%t attention=%q", where, ev.EffectID, membersOf(t, view, effectFacts),
				s.LatestAttempt(ev.Tenant, ev.RunID, view.CausalID), s.NotDoneAt(ev.EffectID, at) != nil, cause))
		}
	}
	s.EachTask(func(task *aggregate.Task) bool {
		facts = append(facts, fmt.Sprintf("%s: task %s/%s%s", where, task.Tenant, task.ID, membersOf(t, s.TaskViewAt(task, w.At, aggregate.LimitScope{}), taskFacts)))
		return true
	})
	return facts
}

func membersOf(t *testing.T, view any, names []string) (text string) {
	t.Helper()
	var members map[string]json.RawMessage
	if err := json.Unmarshal(events.CanonicalOf(view), &members); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if value := members[name]; value != nil {
			text += " " + name + "=" + string(value)
		}
	}
	return text
}

func compareFacts(t *testing.T, format int, got []string) {
	t.Helper()
	file := filepath.Join("testdata", fmt.Sprintf("format%d.facts.zst", format))
	if *record {
		recordIfMissing(t, file, rehearsal.Compress([]byte(strings.Join(got, "\n"))))
	}
	text, err := os.ReadFile(file)
	if err == nil {
		text, err = rehearsal.Decompress(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(string(text), "\n")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("the first fact that differs from %s is\n%s\nwant\n%s", file, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d facts, want the %d of %s", len(got), len(want), file)
	}
}

// finishOpenEffects brings every open effect to its end, as the node, the producer and an operator would, and
// counts the states that they were in. An effect that was claimed before must not be claimed again.
func finishOpenEffects(t *testing.T, w *rehearsal.World, where string, counts map[wire.State]int) {
	t.Helper()
	for _, e := range openEffects(w.State) {
		counts[e.State]++
		if e.State == wire.StatePrepared {
			w.Do(w.Approve(rehearsal.Approver, e.ID))
		}
		w.Do(w.Admit(aggregate.Caller{Tenant: e.Tenant, Principal: e.Principal}, e.ID))
		if w.Do(w.Claim(e.ID)).Claimed {
			if e.Claim != nil || e.State == wire.StateUnknown {
				t.Errorf("%s: effect %s was %s and is claimed, want it never sent again", where, e.ID, e.State)
			}
			mustSucceed(t, w.Do(w.Report(e.ID, events.OutcomeSucceeded, nil)))
		}
	}
	w.Tick(30 * 24 * time.Hour)
	for len(w.Do(aggregate.Sweep{Limit: 100}).Events) > 0 {
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: slices.Concat(w.State.Users(), newUsers())}))
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: "permit(principal, action, resource);"}))
	for _, e := range openEffects(w.State) {
		settle := w.Settle(newOperator, e.ID, events.OutcomeSucceeded)
		if d := w.Do(settle); d.Refusal != nil {
			t.Errorf("%s: settling the %s effect %s: %v", where, e.State, e.ID, d.Refusal)
		}
	}
	w.State.EachTask(func(task *aggregate.Task) bool {
		for unit, account := range task.Accounts {
			if account.Reserved != 0 {
				t.Errorf("%s: task %s still reserves %d %s, want nothing", where, task.ID, account.Reserved, unit)
			}
		}
		return true
	})
}

func openEffects(s *aggregate.State) (open []*aggregate.Effect) {
	s.EachEffect(func(e *aggregate.Effect) bool {
		if !e.State.Terminal() {
			open = append(open, e)
		}
		return true
	})
	return open
}

// The users who come after the upgrade.
var (
	newOperator = aggregate.Caller{Tenant: "main", Principal: "new-operator"}
	newProducer = aggregate.Caller{Tenant: "main", Principal: "new-producer"}
)

func newUsers() []events.User {
	return []events.User{
		{Tenant: "main", Principal: newOperator.Principal, Role: events.RoleOperator, PublicKey: publicKey(newOperator)},
		{Tenant: "main", Principal: newProducer.Principal, Role: events.RoleProducer, PublicKey: publicKey(newProducer)},
	}
}

// doNewWork pays with a new operation, under a new task.
func doNewWork(t *testing.T, w *rehearsal.World) {
	t.Helper()
	open := w.OpenTask(newOperator, "new", "", usdCents(100), newProducer)
	open.ExpiresAt = w.At.Add(time.Hour)
	submit := rehearsal.PrepareAs(newProducer, wire.PrepareRequest{TaskID: "new", Operation: "new", Payload: events.Raw(`{"account":"a","amount":60}`),
		SealedContext: rehearsal.Sealed("new", "new")})
	submit.Admit = true
	for _, c := range []aggregate.Command{
		aggregate.Resume{Caller: newOperator},
		aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Charge(1).Text, "name: charge", "name: new", 1))},
		aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "here", Allowed: []events.OperationName{"new"}}},
		open,
	} {
		mustSucceed(t, w.Do(c))
	}
	id := mustSucceed(t, w.Do(submit)).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
	if got := w.State.Task("main", "new").Accounts["usd_cents"].Spent; got != 60 {
		t.Errorf("the new task has spent %d, want 60", got)
	}
}

// The writer and the audit agree on whatever follows the upgrade of a recorded walk.
func TestWalksContinueAfterTheUpgrade(t *testing.T) {
	seed := tiertest.Seed(t)
	for format := 1; format <= newestReleasedFormat; format++ {
		for i, walk := range pinnedWalks {
			t.Run(fmt.Sprintf("format%d/%s", format, walk.name), func(t *testing.T) {
				t.Parallel()
				log := rehearsal.Recorded(fmt.Sprintf("format%d/%s", format, walk.name)).Entries
				random := rand.New(rand.NewPCG(seed, uint64(format*len(pinnedWalks)+i)))
				w := &rehearsal.Walker{World: rehearsal.Resume(log[:len(log)/3+random.IntN(len(log)/3)]), Calm: true, Pick: random.IntN}
				w.Upgrade()
				for range tiertest.Pick(60, 200, 1000) {
					w.Step()
				}
				checkAuditAndDigest(t, w.World)
				t.Logf("head %s", w.State.Head().SHA256)
			})
		}
	}
}
