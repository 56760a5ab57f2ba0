package replay_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const chargePayload = `{"account":"a","amount":100}`

// newRandomWorld returns a simulated ledger that has run the given number of random steps.
func newRandomWorld(seed uint64, steps int) *rehearsal.World {
	random := rand.New(rand.NewPCG(seed, 2))
	w := &rehearsal.Walker{World: rehearsal.New(), Pick: random.IntN, Calm: true}
	for range steps {
		w.Step()
	}
	return w.World
}

// foldEntries replays the entries until every point has been reached, and returns the state at each
// point.
func foldEntries(t *testing.T, entries []events.Stored, points ...replay.Point) ([]replay.Moment, error) {
	t.Helper()
	f := replay.New(points...)
	for i := range entries {
		if f.Done() {
			break
		}
		if err := f.Entry(&entries[i]); err != nil {
			return nil, err
		}
	}
	return f.Moments()
}

func mustFold(t *testing.T, entries []events.Stored, points ...replay.Point) []replay.Moment {
	t.Helper()
	m, err := foldEntries(t, entries, points...)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// The state that is captured after an event equals the fold of all events up to and including that
// event, even when many points are captured in a single pass (invariants R1 and R3).
func TestStateMatchesFoldAtEveryPosition(t *testing.T) {
	w := newRandomWorld(tiertest.Seed(t), 150)
	var points []replay.Point
	var want []events.Digest
	s := aggregate.New()
	points, want = append(points, replay.Behind(0)), append(want, s.Digest())
	for i := range w.Entries {
		e := &w.Entries[i]
		for j := range e.Events {
			s.ApplyEvent(e, j)
			if j == len(e.Events)-1 {
				s.Seal(e.Seq, e.SHA256, e.Time)
			}
			points, want = append(points, replay.At(events.Position{Seq: e.Seq, Index: j})), append(want, s.Digest())
		}
		points, want = append(points, replay.Behind(e.Seq)), append(want, s.Digest())
	}
	points, want = append(points, replay.Point{}), append(want, s.Digest())
	for i, m := range mustFold(t, w.Entries, points...) {
		if m.State.Digest() != want[i] {
			t.Fatalf("at %s the state is not the fold", points[i])
		}
	}
}

func TestParsedPointsResolveToExpectedEntries(t *testing.T) {
	w := newRandomWorld(1, 30)
	last := w.Entries[len(w.Entries)-1]
	third := w.Entries[2]
	for text, want := range map[string]uint64{
		"":                                 last.Seq,
		"0":                                0,
		"0.0":                              0,
		"3":                                3,
		third.Time.String():                3,
		(third.Time - 1).String():          2,
		"1999-01-01T00:00:00+02:00":        0,
		last.Time.Add(time.Hour).String():  last.Seq,
		w.Entries[0].Time.Add(-1).String(): 0,
	} {
		p, err := replay.ParsePoint(text)
		if err != nil {
			t.Fatal(err)
		}
		if m := mustFold(t, w.Entries, p)[0]; m.Position().Seq != want {
			t.Errorf("%q: at %s, want entry %d", text, m.Position(), want)
		}
	}
	for _, text := range []string{"x", "-1", "1.", "3.x", "2026-02-30", "1e3"} {
		if _, err := replay.ParsePoint(text); err == nil {
			t.Errorf("ParsePoint(%q) succeeded", text)
		}
	}
	for _, p := range []replay.Point{replay.Behind(last.Seq + 1), replay.At(events.Position{Seq: last.Seq + 1}), replay.At(events.Position{Seq: 3, Index: 99})} {
		var beyond *replay.BeyondError
		if _, err := foldEntries(t, w.Entries, p); !errors.As(err, &beyond) {
			t.Errorf("%s: %v", p, err)
		}
	}
	if _, err := foldEntries(t, w.Entries[1:], replay.Point{}); err == nil {
		t.Error("a log without its first entry was folded")
	}
}

// Show returns the same data that the ledger itself returned at that point in the log, and a
// [replay.Part] narrows down the result.
func TestShowReturnsFilteredPastState(t *testing.T) {
	w := rehearsal.New()
	p := rehearsal.Producer
	w.Do(w.OpenTask(p, "child", "t", events.Amounts{"usd_cents": 500}))
	w.Do(w.OpenTask(rehearsal.Foreman, "side", "", events.Amounts{"usd_cents": 500}, rehearsal.Stranger))
	first := w.Do(rehearsal.Submit(p, "charge", chargePayload, "run", "1")).EffectID
	admitted := w.State.Head().Last
	then := w.At
	w.Do(w.Claim(first))
	w.Do(w.Report(first, events.OutcomeUnknown, nil))
	second := w.Do(rehearsal.Prepare(p, "charge", chargePayload, "other", "1")).EffectID
	m := mustFold(t, w.Entries, replay.At(admitted), replay.AsOf(then), replay.Point{}, replay.AsOf(w.At.Add(time.Hour)))
	for _, early := range m[:2] {
		shown, refusal := early.Show(replay.Part{})
		if refusal != nil || len(shown.Effects) != 1 || shown.Effects[0].State != wire.StateAdmitted || shown.Position != admitted || len(shown.Tasks) != 3 {
			t.Fatalf("%+v %v", shown, refusal)
		}
		if b := shown.Tasks[1].Budgets["usd_cents"]; shown.Tasks[1].TaskID != "t" || b.Reserved != 100 || b.Available != 9900 {
			t.Errorf("%+v", shown.Tasks[1])
		}
	}
	all, _ := m[2].Show(replay.Part{})
	if len(all.Effects) != 2 || all.Effects[0].EffectID != second || all.States[wire.StateUnknown] != 1 || all.States[wire.StatePermitted] != 1 {
		t.Errorf("%+v", all)
	}
	if late, _ := m[3].Show(replay.Part{}); late.States[wire.StateRefused] != 1 {
		t.Errorf("an hour later: %+v", late.States)
	}
	for name, c := range map[string]struct {
		part                 replay.Part
		effects, tasks, runs int
	}{
		"effect": {replay.Part{Effect: first}, 1, 1, 1},
		"task":   {replay.Part{Task: "child"}, 0, 1, 0},
		"below":  {replay.Part{Task: "t"}, 2, 2, 2},
		"tenant": {replay.Part{Tenant: "side"}, 0, 1, 0},
		"state":  {replay.Part{State: wire.StateUnknown}, 1, 3, 2},
	} {
		part, refusal := m[2].Show(c.part)
		if refusal != nil || len(part.Effects) != c.effects || len(part.Tasks) != c.tasks || len(part.Runs) != c.runs || part.Digest != all.Digest {
			t.Errorf("%s: %+v %v", name, part, refusal)
		}
	}
	if _, refusal := m[0].Show(replay.Part{Effect: second}); refusal == nil || refusal.Code != wire.UnknownEffect {
		t.Errorf("before it was prepared: %v", refusal)
	}
	if _, refusal := m[0].Show(replay.Part{Task: "none"}); refusal == nil || refusal.Code != wire.UnknownTask {
		t.Errorf("no such task: %v", refusal)
	}
	page := m[2].List(replay.Part{}, "", 1)
	if rest := m[2].List(replay.Part{}, events.EffectID(page.Cursor), 1); page.Items[0].EffectID != second || rest.Items[0].EffectID != first || rest.Cursor != "" {
		t.Errorf("pages %+v %+v", page, rest)
	}
}

func TestCompareReportsChangesBetweenPoints(t *testing.T) {
	w := rehearsal.New()
	p := rehearsal.Producer
	brief := w.OpenTask(rehearsal.Operator, "brief", "", events.Amounts{"usd_cents": 500}, p)
	brief.ExpiresAt = w.At.Add(time.Minute)
	w.Do(brief)
	submit := rehearsal.Submit(p, "charge", chargePayload, "run", "1")
	submit.Request.TaskID = "brief"
	gone := w.Do(rehearsal.PrepareAs(p, submit.Request)).EffectID
	kept := w.Do(rehearsal.Submit(p, "charge", chargePayload, "run", "2")).EffectID
	unchanged := w.Do(rehearsal.Prepare(p, "wire", chargePayload, "run", "3")).EffectID
	from := w.State.Seq()
	w.Do(aggregate.Withdraw{Caller: p, EffectID: gone})
	w.Do(w.Claim(kept))
	w.Do(w.Report(kept, events.OutcomeSucceeded, nil))
	w.Tick(11 * time.Minute)
	w.Do(aggregate.Collect{Limit: 10})
	added := w.Do(rehearsal.Submit(p, "note", `{"account":"a"}`, "run", "4")).EffectID
	w.Do(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
	w.Do(aggregate.ChangeAccess{Users: rehearsal.Users()[1:]})
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Charge(2)})
	m := mustFold(t, w.Entries, replay.Behind(from), replay.Point{})
	d, refusal := replay.Compare(m[0], m[1], replay.Part{})
	if refusal != nil {
		t.Fatal(refusal)
	}
	if d.Policy == nil || d.Policy.Is.Revision != d.Policy.Was.Revision+1 || len(d.Users) != 1 || d.Users[0].Is != nil || len(d.Operations) != 2 ||
		!d.Operations[0].Is.Closed || d.Operations[1].Was != nil {
		t.Errorf("rules: %+v", d)
	}
	if len(d.Tasks) != 1 || d.Tasks[0].Is.TaskID != "t" || d.Tasks[0].Is.Budgets["usd_cents"].Spent != 100 || d.Tasks[0].Was.Budgets["usd_cents"].Reserved != 100 {
		t.Errorf("tasks: %+v", d.Tasks)
	}
	var found []events.EffectID
	for _, c := range d.Effects {
		found = append(found, c.Is.EffectID)
		if c.Is.EffectID == gone && (c.Is.State != wire.StateRefused || c.Is.Operation != "") {
			t.Errorf("collected: %+v", c.Is)
		}
		if (c.Is.EffectID == added) != (c.Was == nil) {
			t.Errorf("new: %+v", c)
		}
	}
	if !slices.Equal(found, []events.EffectID{added, kept, gone}) || slices.Contains(found, unchanged) {
		t.Errorf("effects: %v, want %v", found, []events.EffectID{added, kept, gone})
	}
	if same, _ := replay.Compare(m[1], m[1], replay.Part{}); same.From != same.To || same.Policy != nil || len(same.Effects)+len(same.Tasks)+len(same.Users)+len(same.Runs)+len(same.Operations) > 0 {
		t.Errorf("no difference: %+v", same)
	}
}

// A trial replaces only the policy, and takes the rest of the state from the log. Therefore,
// running a trial with the original policy does not change any decision.
func TestTrialReplacesOnlyPolicy(t *testing.T) {
	try := func(w *rehearsal.World, text string, part replay.Part) *wire.Retrial {
		t.Helper()
		p, err := policy.Parse([]byte(text), nil)
		if err != nil {
			t.Fatal(err)
		}
		trial := replay.Try(p, replay.Point{}, part)
		for i := range w.Entries {
			if err := trial.Fold.Entry(&w.Entries[i]); err != nil {
				t.Fatal(err)
			}
		}
		m, err := trial.Fold.Moments()
		if err != nil {
			t.Fatal(err)
		}
		return trial.Result(m[0])
	}
	w := rehearsal.New()
	sent := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "1")).EffectID
	w.Do(rehearsal.Prepare(rehearsal.Producer, "wire", chargePayload, "run", "2"))
	w.Do(rehearsal.Prepare(rehearsal.Producer, "note", `{"account":"forbidden"}`, "run", "3"))
	w.Do(w.Claim(sent))
	w.Do(w.Report(sent, events.OutcomeSucceeded, nil))
	if r := try(w, rehearsal.Policy, replay.Part{}); r.Judged != 3 || len(r.Otherwise) != 0 {
		t.Errorf("the same policy: %+v", r)
	}
	r := try(w, rehearsal.ApproveAll, replay.Part{})
	if len(r.Otherwise) != 2 || r.Otherwise[0].Logged.Decision != "commit" || r.Otherwise[0].Other.Decision != "request_approval" ||
		r.Otherwise[0].Effect.Outcome != events.OutcomeSucceeded || r.Otherwise[1].Logged.Decision != "deny" || !slices.Equal(r.Otherwise[1].Logged.Determining, []string{"policy6"}) {
		t.Errorf("approvals: %+v", r.Otherwise)
	}
	if r := try(w, rehearsal.DenyAll, replay.Part{Effect: sent}); r.Judged != 1 || len(r.Otherwise) != 1 || r.Otherwise[0].Other.Decision != "deny" || len(r.Otherwise[0].Other.Determining) != 0 {
		t.Errorf("denied: %+v", r)
	}
	// For the original policy, the trial reports the same decisions as the log.
	random := newRandomWorld(tiertest.Seed(t), tiertest.Pick(800, 800, 2000))
	judged := try(random, rehearsal.DenyAll, replay.Part{})
	denied := judged.Judged - int64(len(judged.Otherwise))
	for _, o := range judged.Otherwise {
		did, id := "request_approval", random.Entries[o.Position.Seq-1].Events[o.Position.Index].EffectID
		if next := random.Entries[o.Position.Seq-1].Events[o.Position.Index+1:]; len(next) > 0 && next[0].Type == events.TypePermitted && next[0].EffectID == id {
			did = "commit"
		}
		if o.Effect.EffectID != id {
			t.Errorf("%s: the trial shows the effect %s, want %s, which it judged", o.Position, o.Effect.EffectID, id)
		}
		isOverruled := o.Logged.Decision == "commit" && did != "commit" && isUnderControl(t, random, id, o.Position)
		if o.Logged.Decision != did && !isOverruled {
			t.Errorf("%s: %+v, but the log shows %s", o.Position, o.Logged, did)
		}
	}
	for _, e := range random.Entries {
		for _, ev := range e.Events {
			if d, ok := ev.Data.(events.Refused); ok && d.Reason == events.ReasonPolicyDenied && hasPreparedEvent(e.Events, ev.EffectID) {
				denied--
			}
		}
	}
	if denied != 0 || len(judged.Otherwise) < 20 {
		t.Errorf("the denial count differs from the log by %d; %d decisions changed", denied, len(judged.Otherwise))
	}
}

// isUnderControl reports whether a newly prepared effect could be a duplicate, had expired in the
// queue or exceeded a soft limit. Each can withhold a permit that the policy allows.
func isUnderControl(t *testing.T, w *rehearsal.World, id events.EffectID, prepared events.Position) bool {
	t.Helper()
	for _, ev := range w.Entries[prepared.Seq-1].Events {
		if d, ok := ev.Data.(events.Refused); ok && ev.EffectID == id && d.Reason == events.ReasonDuplicate {
			return true
		}
	}
	m := mustFold(t, w.Entries, replay.At(prepared))[0]
	e := m.State.Effect(id)
	if e.BusinessKey() != "" || e.ExpiresAt() <= m.Time {
		return true
	}
	pending := m.State.Pending(rehearsal.Operator, e, m.Time)
	return pending != nil && len(pending.Lifts.OrZero().Limits) > 0
}

// hasPreparedEvent reports whether `all` contains a `prepared` event for the given effect.
func hasPreparedEvent(all []events.Event, id events.EffectID) bool {
	return slices.ContainsFunc(all, func(ev events.Event) bool { return ev.Type == events.TypePrepared && ev.EffectID == id })
}
