package replay_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A countingLog counts the entries that are read. Those from `lost[0]` to `lost[1]` are unreadable.
type countingLog struct {
	entries []events.Stored
	lost    [2]uint64
	count   int
}

var errLost = errors.New("the archive is gone")

func (l *countingLog) read(from uint64, limit int) ([]events.Stored, error) {
	found := l.entries[from-1 : min(len(l.entries), int(from)-1+limit)]
	if from <= l.lost[1] && from+uint64(len(found)) > l.lost[0] {
		return nil, errLost
	}
	l.count += len(found)
	return found, nil
}

// selectAll reads a period as `effectd history` does.
func (l *countingLog) selectAll(t *testing.T, r *replay.Reader) (items []replay.Item) {
	t.Helper()
	r.Read, r.Diffs = l.read, true
	first, last, err := r.Range(uint64(len(l.entries)))
	if err != nil {
		t.Fatalf("find the period: %v", err)
	}
	for seq := first; seq <= last; seq++ {
		l.count++
		items = append(items, r.Select(&l.entries[seq-1])...)
	}
	return items
}

func selectAll(t *testing.T, w *rehearsal.World, f replay.Filter) []replay.Item {
	t.Helper()
	return (&countingLog{entries: w.Entries}).selectAll(t, &replay.Reader{Filter: f})
}

func changedLines(item replay.Item) (lines []string) {
	for _, l := range item.Diff {
		if l.Mark != " " && l.Text != "…" {
			lines = append(lines, l.Mark+l.Text)
		}
	}
	return lines
}

func indexOf(entries []events.Stored) replay.MemoryIndex {
	index := replay.MemoryIndex{}
	for i := range entries {
		index.Add(&entries[i])
	}
	return index
}

func mustDo(t *testing.T, w *rehearsal.World, c aggregate.Command) aggregate.Decision {
	t.Helper()
	d := w.Do(c)
	if d.Refusal != nil {
		t.Fatalf("%T was refused: %v", c, d.Refusal)
	}
	return d
}

// newLongWorld has an entry for each minute of 50 hours. The policy changes in hour 30.
func newLongWorld(t *testing.T) (w *rehearsal.World, hour replay.Filter) {
	w = rehearsal.New()
	for i := range 3000 {
		w.Tick(time.Minute)
		if i == 30*60+5 {
			mustDo(t, w, aggregate.ChangePolicy{Text: rehearsal.Policy + "// reviewed\n"})
		}
		mustDo(t, w, aggregate.ApplyConfig{Revision: int64(i + 1)})
	}
	return w, replay.Filter{Since: rehearsal.Start.Add(30 * time.Hour), Until: rehearsal.Start.Add(31 * time.Hour)}
}

func TestOneHourDoesNotReadTheRestOfTheLog(t *testing.T) {
	t.Parallel()
	w, hour := newLongWorld(t)
	for _, lost := range [][2]uint64{{}, {200, 1700}, {1900, 2900}} {
		log := &countingLog{entries: w.Entries, lost: lost}
		items := log.selectAll(t, &replay.Reader{Filter: hour})
		if len(items) != 61 {
			t.Errorf("without the entries %v, selected %d events, want 61", lost, len(items))
		}
		i := slices.IndexFunc(items, func(item replay.Item) bool { return item.Event.Type == events.TypePolicyChanged })
		if got, want := changedLines(items[i]), []string{"+// reviewed"}; !slices.Equal(got, want) {
			t.Errorf("diff = %q, want %q", got, want)
		}
		if log.count > 300 {
			t.Errorf("read %d of %d entries, want at most 300", log.count, len(w.Entries))
		}
	}
	log := &countingLog{entries: w.Entries, lost: [2]uint64{200, 1830}}
	if _, _, err := (&replay.Reader{Filter: hour, Read: log.read}).Range(uint64(len(w.Entries))); !errors.Is(err, errLost) {
		t.Errorf("a period that begins among unreadable entries: error = %v, want %v", err, errLost)
	}
	log = &countingLog{entries: w.Entries, lost: [2]uint64{1, 1700}}
	hour.Types = []events.Type{events.TypePolicyChanged}
	if got := changedLines(log.selectAll(t, &replay.Reader{Filter: hour})[0]); len(got) != 1 || !strings.Contains(got[0], "cannot be shown") {
		t.Errorf("diff without the previous revision = %q, want a line that says so", got)
	}
}

// A reader that begins anywhere, and one that has an index, describe events as one that reads everything.
func TestDiffsDoNotDependOnTheStart(t *testing.T) {
	t.Parallel()
	w := newRandomWorld(tiertest.Seed(t), 400)
	all := selectAll(t, w, replay.Filter{Changes: true})
	for _, item := range all {
		if item.Event.Type == events.TypeTaskAmended && len(item.Diff) == 0 && !keepsTerms(t, w, item) {
			t.Errorf("the amendment at %s has no diff", item.Position)
		}
	}
	for _, from := range []int{len(all) / 3, len(all) / 2, len(all) - 9} {
		since := all[from].Event.Time
		want := slices.DeleteFunc(slices.Clone(all), func(item replay.Item) bool { return item.Event.Time < since })
		if got := selectAll(t, w, replay.Filter{Changes: true, Since: since}); !reflect.DeepEqual(got, want) {
			t.Errorf("the %d changes since %s differ from the %d of a whole scan", len(got), since, len(want))
		}
	}
	indexed := &replay.Reader{Filter: replay.Filter{Changes: true}, Read: (&countingLog{entries: w.Entries}).read, Lookup: indexOf(w.Entries).Lookup, Diffs: true}
	var got []replay.Item
	err := indexed.Backward(1, uint64(len(w.Entries)), func(e *events.Stored) bool {
		got = append(indexed.Select(e), got...)
		return true
	})
	if err != nil || !reflect.DeepEqual(got, all) {
		t.Errorf("with an index: %d changes and error %v, want the %d of a whole scan", len(got), err, len(all))
	}
}

func TestChangesHaveOperatorsActionsAndNoOtherEventsOfEffects(t *testing.T) {
	t.Parallel()
	seed, actions := 3*tiertest.Seed(t), 0
	for n := range tiertest.Pick[uint64](1, 1, 8) { // a single fresh seed may give operators little to do
		actions += checkChangesOfWalk(t, seed+n)
	}
	if actions < 5 {
		t.Errorf("the logs have %d actions of operators, want at least 5", actions)
	}
}

// checkChangesOfWalk returns the number of operators' actions that it has checked.
func checkChangesOfWalk(t *testing.T, seed uint64) int {
	w := &rehearsal.Walker{World: rehearsal.New(), Pick: rand.New(rand.NewPCG(seed, 4)).IntN}
	for range tiertest.Pick(600, 600, 6000) {
		w.Step()
	}
	changes := map[events.Position]bool{}
	for _, item := range selectAll(t, w.World, replay.Filter{Changes: true}) {
		changes[item.Position] = true
	}
	roles, actions := map[events.Actor]events.Role{}, 0
	for _, item := range selectAll(t, w.World, replay.Filter{}) {
		ev := item.Event
		d, _ := ev.Data.(events.AccessChanged)
		for _, u := range d.Users {
			roles[events.ActorOf(u.Tenant, u.Principal)] = u.Role
		}
		ended, _ := ev.Data.(events.ReconcileEnded)
		if ev.EffectID == "" || ev.Type == events.TypeAdmitted || ended.Result == events.AttemptSuperseded { // these follow another action
			continue
		}
		want := roles[ev.Actor] == events.RoleOperator
		if want {
			actions++
		}
		if changes[item.Position] != want {
			t.Errorf("%s by %s (%s) is a change = %v, want %v", ev.Type, ev.Actor, item.Summary, !want, want)
		}
	}
	return actions
}

func TestTaskFilterFindsEventsOfCollectedEffects(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	d := mustDo(t, w, rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "r", "c"))
	task := w.State.Effect(d.EffectID).TaskID()
	w.Tick(time.Hour)
	late := events.Event{Type: events.TypeDismissed, Data: events.Dismissed{}, Actor: rehearsal.Operator.Actor(), EffectID: d.EffectID, Time: w.At}
	w.Entries = append(w.Entries, events.Stored{Entry: events.Entry{Seq: uint64(len(w.Entries) + 1), Time: w.At, Events: []events.Event{late}}})
	for name, want := range map[events.TaskID]int{task: 1, "another": 0} {
		if got := selectAll(t, w, replay.Filter{Since: w.At, Task: name}); len(got) != want {
			t.Errorf("task %s has %d events, want %d", name, len(got), want)
		}
	}
}

func TestPeriodWithinAGapSaysSo(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	gap := events.LedgerRecovered{HistoryMissing: true, Since: w.At, LastGood: w.State.Head().Last}
	w.Tick(5 * time.Hour)
	w.Entries = append(w.Entries, events.Stored{Entry: events.Entry{V: 7, Seq: uint64(len(w.Entries) + 1), Time: w.At, Events: []events.Event{{Data: gap}}}})
	for until, want := range map[events.Instant]int{gap.Since.Add(time.Hour): 1, gap.Since: 0} {
		r := &replay.Reader{Filter: replay.Filter{Since: until.Add(-time.Minute), Until: until}}
		(&countingLog{entries: w.Entries}).selectAll(t, r)
		if got := r.Caveats(); len(got) != want {
			t.Errorf("caveats until %s = %q, want %d", until, got, want)
		}
	}
}

func TestFilterByTenantSaysThatItOmitsTheRules(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		types []events.Type
		want  int
	}{{nil, 1}, {[]events.Type{events.TypeTaskOpened}, 0}} {
		r := &replay.Reader{Filter: replay.Filter{Tenant: "main", Types: c.types}}
		(&countingLog{entries: rehearsal.New().Entries}).selectAll(t, r)
		if got := r.Caveats(); len(got) != c.want {
			t.Errorf("caveats for the types %v = %q, want %d", c.types, got, c.want)
		}
	}
}

func TestStartTellsOnlyWhatTheLogProvesAboutThePreviousStop(t *testing.T) {
	t.Parallel()
	stop := func(w *rehearsal.World) { w.Do(aggregate.RecordStop{Dispatcher: w.Dispatcher()}) }
	for name, c := range map[string]struct {
		format int
		before func(*rehearsal.World)
		want   string
	}{
		"a stop":                    {events.NewestLogFormat, stop, "stopped cleanly"},
		"a crash":                   {events.NewestLogFormat, func(*rehearsal.World) {}, "may have crashed"},
		"a crash after a stop":      {events.NewestLogFormat, func(w *rehearsal.World) { stop(w); w.Restart() }, "may have crashed"},
		"a stop in format 7":        {7, stop, "stopped cleanly"},
		"a format without any stop": {6, func(*rehearsal.World) {}, ""},
	} {
		w := rehearsal.Reenact(t, c.format)
		c.before(w)
		w.Restart()
		starts := selectAll(t, w, replay.Filter{Types: []events.Type{events.TypeLedgerOpened}})
		_, got, _ := strings.Cut(starts[len(starts)-1].Summary, "; ")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("after %s: %q, want %q", name, got, c.want)
		}
	}
}

func TestHandoverDoesNotReadAsCrash(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		format         int
		isAsked, stops bool
		want           string
	}{
		"a handover":                        {events.NewestLogFormat, true, false, "handed over cleanly"},
		"the request of an earlier leader":  {events.NewestLogFormat, false, false, "may have crashed"},
		"a handover and a stop in format 7": {7, true, true, "stopped cleanly afterward"},
		"a handover in format 7":            {7, true, false, "unless it handed over"},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.Reenact(t, c.format)
			leader := w.Dispatcher()
			open := w.Takeover().(aggregate.OpenLedger)
			open.Node, open.Store.Kind, open.HandedOverBy = "successor", events.StoreExternal, "earlier"
			if c.isAsked {
				open.HandedOverBy = leader.Incarnation
			}
			mustDo(t, w, open)
			for range 200 {
				mustDo(t, w, aggregate.RecordStop{Dispatcher: events.Dispatcher{Node: open.Node, Incarnation: open.Writer}})
			}
			if c.stops {
				mustDo(t, w, aggregate.RecordStop{Dispatcher: leader})
			}
			starts := selectAll(t, w, replay.Filter{Types: []events.Type{events.TypeLedgerOpened}})
			if got := starts[len(starts)-1].Summary; !strings.Contains(got, c.want) {
				t.Errorf("summary = %q, want %q", got, c.want)
			}
		})
	}
}

// explain returns an effect's history as the node does.
func explain(w *rehearsal.World, id events.EffectID) (items []wire.HistoryItem) {
	var own []replay.Record
	for i := range w.Entries {
		for j, ev := range w.Entries[i].Events {
			if ev.EffectID == id {
				own = append(own, replay.RecordOf(&w.Entries[i], j))
				items = append(items, wire.HistoryItem{Position: own[len(own)-1].Position})
			}
		}
	}
	new(replay.Explainer).Explain(w.State, indexOf(w.Entries).Lookup, own, items)
	return items
}

func TestExplanationNamesRulesOfThePolicyAtThatTime(t *testing.T) {
	t.Parallel()
	w := rehearsal.New().AddControls()
	_, _, revision := w.State.Policy()
	id := mustDo(t, w, rehearsal.Submit(rehearsal.Producer, "wire", `{"account":"b","amount":100}`, "r", "c")).EffectID
	mustDo(t, w, aggregate.ChangePolicy{Text: rehearsal.Policy + rehearsal.Quorums(1)})
	mustDo(t, w, w.Approve(rehearsal.Dee, id))
	mustDo(t, w, aggregate.ChangePolicy{Text: rehearsal.Policy + rehearsal.Quorums(3)})
	items := explain(w, id)
	for i, finance := range []int{2, 1} {
		want := &wire.Ruling{Revision: revision + int64(i), Decision: "request_approval",
			ApprovalRequiredBy: []wire.ApprovalRule{{Policy: "finance", Approvals: finance, Group: "finance"}, {Policy: "legal", Approvals: 1, Group: "legal"}}}
		if !reflect.DeepEqual(items[i].Policy, want) {
			t.Errorf("ruling of event %d = %+v, want %+v", i, items[i].Policy, want)
		}
	}
}

func TestExplanationNamesOnlyThePausesThatHeldTheEffect(t *testing.T) {
	t.Parallel()
	w := rehearsal.New()
	hold := func(scope wire.PauseScope, reason string, length time.Duration) {
		mustDo(t, w, aggregate.Pause{Caller: rehearsal.Operator, Scope: scope, Reason: reason})
		w.Tick(length)
		mustDo(t, w, aggregate.Resume{Caller: rehearsal.Operator, Scope: scope, Reason: reason})
	}
	submit := func(step events.CausalID) events.EffectID {
		return mustDo(t, w, rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "r", step)).EffectID
	}
	hold(wire.PauseScope{}, "earlier", time.Second)
	held := submit("held")
	hold(wire.PauseScope{Operation: "note"}, "unrelated", time.Second)
	hold(wire.PauseScope{TaskID: w.State.Effect(held).TaskID()}, "audit", 19*time.Second)
	mustDo(t, w, w.Claim(held))
	slow := submit("slow")
	w.Tick(3 * time.Second)
	mustDo(t, w, w.Claim(slow))
	prompt := submit("prompt")
	mustDo(t, w, w.Claim(prompt))
	hold(wire.PauseScope{}, "later", time.Second)
	for id, want := range map[events.EffectID][]string{held: {"pause audit 19s"}, slow: {"other  3s"}, prompt: nil} {
		var got []string
		for _, x := range explain(w, id)[2].Waits {
			got = append(got, fmt.Sprint(x.Cause, " ", x.Reason, " ", x.Until.Sub(x.Since).Round(time.Second)))
		}
		if !slices.Equal(got, want) {
			t.Errorf("waits = %q, want %q", got, want)
		}
	}
}

// Whenever an entry changes the state without changing an effect, a task or a run, the comparison has it.
func TestComparisonMissesNoChangeOfTheLedger(t *testing.T) {
	t.Parallel()
	w := newRandomWorld(tiertest.Seed(t), 400)
	var points []replay.Point
	for seq := range len(w.Entries) + 1 {
		points = append(points, replay.Behind(uint64(seq)))
	}
	moments := mustFold(t, w.Entries, points...)
	for i, e := range w.Entries {
		if e.Events[0].Tenant != events.SystemTenant || e.Events[0].Type == events.TypeCollected {
			continue
		}
		d, _ := replay.Compare(moments[i], moments[i+1], replay.Part{})
		if d.Policy == nil && d.Limits == nil && len(d.Users)+len(d.Tokens)+len(d.Operations)+len(d.Events) == 0 {
			t.Errorf("entry %d (%s) makes no difference, want one", e.Seq, e.Events[0].Type)
		}
	}
}

// keepsTerms reports whether an amendment only reorders a task's limits, or grants it to the same names again.
func keepsTerms(t *testing.T, w *rehearsal.World, item replay.Item) bool {
	t.Helper()
	d := item.Event.Data.(events.TaskAmended)
	old := mustFold(t, w.Entries, replay.Behind(item.Position.Seq-1))[0].State.Task(item.Event.Tenant, item.Event.TaskID)
	if slices.Equal(d.Holders, old.Holders) {
		d.Holders = nil
	}
	if d.Limits != nil && len(*d.Limits) == len(old.Limits) {
		for _, l := range old.Limits {
			if !slices.Contains(*d.Limits, l.TaskLimit) {
				return false
			}
		}
		d.Limits = nil
	}
	return len(d.Budgets)+len(d.Exposure)+len(d.Holders) == 0 && d.Limits == nil && d.ExpiresAt == 0 && d.Zone == nil
}
