package aggregate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// billRun is a ledger in which one producer pays bills, whose business key is the account.
type billRun struct {
	*rehearsal.World
	t     *testing.T
	steps int
}

func newBillRun(t *testing.T, format int) *billRun {
	w := &billRun{World: rehearsal.Reenact(t, format), t: t}
	w.must(aggregate.RegisterOperation{Contract: rehearsal.Bill(3)})
	w.must(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	return w
}

func (w *billRun) must(c aggregate.Command) events.EffectID {
	w.t.Helper()
	d := w.Do(c)
	if d.Refusal != nil {
		w.t.Fatalf("%T: %v, want no refusal", c, d.Refusal)
	}
	return d.EffectID
}

// request submits the same bill under a new step. More than 100 cents need an approval.
func (w *billRun) request(cents int) events.EffectID {
	w.steps++
	return w.Do(rehearsal.Submit(rehearsal.Producer, "bill", fmt.Sprintf(`{"account":"a","amount":%d}`, cents), "run", events.CausalID(fmt.Sprint("s", w.steps)))).EffectID
}

func (w *billRun) send(o events.Outcome, cost int64) events.EffectID {
	id := w.request(5)
	w.must(w.Claim(id))
	w.must(w.Report(id, o, events.Amounts{"usd_cents": cost}))
	return id
}

func (w *billRun) throttle() events.EffectID {
	id := w.request(5)
	w.must(w.Claim(id))
	w.must(w.RateLimited(id))
	return id
}

func (w *billRun) expire(cents int) events.EffectID {
	id := w.request(cents)
	w.Tick(time.Hour)
	w.must(aggregate.Sweep{Limit: 8})
	return id
}

func (w *billRun) collect(id events.EffectID) {
	w.t.Helper()
	w.Tick(49 * time.Hour)
	if w.must(aggregate.Collect{Limit: 8}); w.State.Effect(id) != nil {
		w.t.Fatalf("effect %s is live, want it collected", id)
	}
}

// describe returns the reason why the step is not done, followed by " dropped" if it is, or "".
func (w *billRun) describe(id events.EffectID) string {
	n := w.State.NotDoneAt(id, w.At)
	switch {
	case n == nil:
		return ""
	case n.IsDropped(w.At):
		return string(n.Reason) + " dropped"
	}
	return string(n.Reason)
}

func (w *billRun) want(id events.EffectID, want string) {
	w.t.Helper()
	if got := w.describe(id); got != want {
		w.t.Errorf("not done = %q, want %q", got, want)
	}
}

// Each case is checked two minutes after it has happened, and again after its effect has been collected.
func TestWhichStepsAreNotDone(t *testing.T) {
	type id = events.EffectID
	then := func(first func(*billRun) id, next func(*billRun, id) aggregate.Command) func(*billRun) id {
		return func(w *billRun) id {
			x := first(w)
			w.must(next(w, x))
			return x
		}
	}
	thenPaid := func(first func(*billRun) id) func(*billRun) id {
		return func(w *billRun) id {
			x := first(w)
			w.send(events.OutcomeSucceeded, 5)
			return x
		}
	}
	var (
		waiting   = func(w *billRun) id { return w.request(500) }
		expired   = func(w *billRun) id { return w.expire(5) }
		throttled = (*billRun).throttle
		declined  = func(w *billRun) id { return w.send(events.OutcomeFailed, 0) }
		paid      = func(w *billRun) id { return w.send(events.OutcomeSucceeded, 5) }
		returned  = then(paid, func(w *billRun, x id) aggregate.Command {
			return w.Correct(rehearsal.Operator, x, events.Amounts{"usd_cents": 0}, true)
		})
		revoke = func(_ *billRun, x id) aggregate.Command {
			return aggregate.Revoke{Caller: rehearsal.Operator, EffectID: x}
		}
		withdraw = func(_ *billRun, x id) aggregate.Command {
			return aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: x}
		}
		closeTask = func(*billRun, id) aggregate.Command {
			return aggregate.CloseTask{Caller: rehearsal.Operator, TaskID: "t"}
		}
		cancelRun = func(*billRun, id) aggregate.Command {
			return aggregate.CancelRun{Caller: rehearsal.Producer, RunID: "run"}
		}
		finishRun = func(*billRun, id) aggregate.Command {
			return aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunApplicationFailed}
		}
	)
	for name, c := range map[string]struct {
		run  func(*billRun) id
		want string
	}{
		"paid":                    {paid, ""},
		"failed at a cost":        {func(w *billRun) id { return w.send(events.OutcomeFailed, 1) }, ""},
		"declined":                {declined, "failed"},
		"no effect":               {func(w *billRun) id { return w.send(events.OutcomeNoEffect, 0) }, "classified"},
		"returned":                {returned, "key_released"},
		"throttled":               {throttled, "classified dropped"},
		"expired":                 {expired, "expired dropped"},
		"approval expired":        {func(w *billRun) id { return w.expire(500) }, "expired dropped"},
		"denied":                  {then(waiting, func(w *billRun, x id) aggregate.Command { return w.Deny(rehearsal.Approver, x) }), ""},
		"revoked":                 {then(waiting, revoke), ""},
		"withdrawn":               {then(waiting, withdraw), ""},
		"throttled and revoked":   {then(throttled, revoke), ""},
		"throttled and withdrawn": {then(throttled, withdraw), ""},
		"throttled, task closed":  {then(throttled, closeTask), ""},
		"declined, task closed":   {then(declined, closeTask), "failed"},
		"expired, run cancelled":  {then(expired, cancelRun), ""},
		"expired, run finished":   {then(expired, finishRun), "expired dropped"},
		"throttled, run finished": {then(throttled, finishRun), "classified"},
		"throttled, task expired": {func(w *billRun) id { x := throttled(w); w.Tick(25 * time.Hour); return x }, "classified dropped"},
		"expired, then paid":      {thenPaid(expired), ""},
		"returned, then paid":     {thenPaid(returned), ""},
		"duplicate":               {func(w *billRun) id { paid(w); return w.request(5) }, ""},
		"throttled, then contradicted": {func(w *billRun) id {
			x := throttled(w)
			w.must(w.Report(x, events.OutcomeSucceeded, nil))
			w.must(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: x, Reason: "seen"})
			return x
		}, ""},
		"throttled before a gap": {func(w *billRun) id { x := throttled(w); w.Restore(len(w.Entries)); return x }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillRun(t, events.NewestLogFormat)
			x := c.run(w)
			w.Tick(2 * time.Minute)
			w.want(x, c.want)
			if v := w.State.View(w.State.Effect(x), w.At); (v.NotDone != nil) != (c.want != "") {
				t.Errorf("not_done in the view = %+v, want %q", v.NotDone, c.want)
			}
			w.collect(x)
			w.want(x, c.want)
		})
	}
}

func TestStepIsDroppedFromAMinuteAfterItsDelayForSevenDays(t *testing.T) {
	w := newBillRun(t, events.NewestLogFormat)
	x := w.throttle() // with a delay of two seconds
	for _, c := range []struct {
		after time.Duration
		want  string
	}{{62*time.Second - 1, "classified"}, {1, "classified dropped"}, {7*24*time.Hour - 1, "classified dropped"}, {1, "classified"}} {
		w.Tick(c.after)
		w.want(x, c.want)
	}
}

func TestOnlyTheLatestAttemptIsNotDone(t *testing.T) {
	w := newBillRun(t, events.NewestLogFormat)
	w.must(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()}) // it has no business key
	first := w.must(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "s"))
	w.must(w.Claim(first))
	w.must(w.RateLimited(first))
	second := w.must(rehearsal.Retry(w.State.Effect(first), "t"))
	w.want(first, "")
	w.want(second, "")
	w.must(w.Claim(second))
	w.must(w.RateLimited(second))
	w.want(first, "")
	w.want(second, "classified")
	w.must(w.Report(first, events.OutcomeSucceeded, nil))
	w.want(second, "")
}

func TestReadIsNeverNotDone(t *testing.T) {
	w := newBillRun(t, events.NewestLogFormat)
	w.must(aggregate.RegisterOperation{Contract: rehearsal.Contract(`{name: note, version: 2, read_only: true, cost: {}, input: {type: object}, resource: notes,
adapter: {kind: http, method: GET, url: "http://127.0.0.1:8099/notes"}, outcomes: [{when: response.status == 200, outcome: succeeded}]}`)})
	x := w.must(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "s"))
	w.Tick(time.Hour)
	w.must(aggregate.Sweep{Limit: 8})
	w.want(x, "")
}

func TestEveryDroppedStepCanBeRevoked(t *testing.T) {
	for name, drop := range map[string]func(*billRun) events.EffectID{
		"throttled":        (*billRun).throttle,
		"expired":          func(w *billRun) events.EffectID { return w.expire(5) },
		"approval expired": func(w *billRun) events.EffectID { return w.expire(500) },
	} {
		for _, format := range []int{3, 4, 5, events.NewestLogFormat} {
			for _, isCollected := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/format %d/collected %v", name, format, isCollected), func(t *testing.T) {
					w := newBillRun(t, format)
					x := drop(w)
					w.Upgrade()
					if w.Tick(2 * time.Minute); isCollected {
						w.collect(x)
					}
					if got := w.describe(x); !strings.HasSuffix(got, "dropped") {
						t.Fatalf("not done = %q, want a dropped step", got)
					}
					if d := w.Do(aggregate.Revoke{Caller: rehearsal.Foreman, EffectID: x}); d.Refusal == nil || d.Refusal.Code != wire.UnknownEffect {
						t.Errorf("revocation from another tenant: %v, want unknown_effect", d.Refusal)
					}
					revoke := aggregate.Revoke{Caller: rehearsal.Operator, EffectID: x}
					w.must(revoke)
					w.want(x, "")
					if d := w.Do(revoke); !d.Repeat || len(d.Events) > 0 {
						t.Errorf("second revocation = %+v, want a repeat", d)
					}
				})
			}
		}
	}
}
