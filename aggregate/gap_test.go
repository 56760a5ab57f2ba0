package aggregate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// TestGap: what was open where the history ends may have been sent elsewhere. It is unknown,
// holds its maximum, and is never claimed; what is asked anew goes out only where a service
// would recognize it (A9).
func TestGap(t *testing.T) {
	w := rehearsal.New()
	ask := func(operation events.OperationName, causal events.CausalID) events.EffectID {
		t.Helper()
		return done(t, w.Do(rehearsal.Submit(rehearsal.Producer, operation, plain, "run", causal))).EffectID
	}
	over := ask("charge", "over")
	done(t, w.Do(w.Claim(over)))
	done(t, w.Do(w.Report(over, events.OutcomeSucceeded, nil)))
	waiting, admitted, sent := ask("wire", "waiting"), ask("charge", "admitted"), ask("charge", "sent")
	hold := charge("held")
	hold.Admit = false
	held := done(t, w.Do(hold)).EffectID
	done(t, w.Do(w.Claim(sent)))
	claim, since := w.Claim(admitted), w.State.Head().Time

	done(t, w.Restart())
	confirm := aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: since}
	done(t, w.Do(confirm))
	for len(w.State.Astray(1)) > 0 {
		done(t, w.Do(aggregate.LoseTrack{Limit: 3}))
	}
	for _, id := range []events.EffectID{waiting, admitted, sent, held} {
		e := w.State.Effect(id)
		if e.State != wire.StateUnknown || e.Unknown.Reason != events.ReasonHistoryMissing {
			t.Errorf("%s %s is %s", e.Operation(), e.Prepared.Context.CausalID, e.State)
		}
	}
	if got := w.State.Effect(over).State; got != wire.StateSettled {
		t.Errorf("what was over is %s", got)
	}
	if account := w.State.Task("main", "t").Accounts["usd_cents"]; account.Unknown != 400 || account.Reserved != 400 {
		t.Errorf("four effects of 100 hold %+v", account)
	}
	if d := w.Do(claim); d.Claimed {
		t.Error("an unknown effect is claimed")
	}

	ask("charge", "new")
	note := rehearsal.Submit(rehearsal.Producer, "note", plain, "run", "note")
	refused(t, w.Do(note), wire.Unsupported)
	done(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"note"}}}))
	done(t, w.Do(note))
	if left := w.State.Astray(1); len(left) > 0 {
		t.Errorf("%s is lost by the owner's second word", left)
	}
	for _, id := range []events.EffectID{waiting, admitted} {
		done(t, w.Do(aggregate.SettleByOperator{Caller: rehearsal.Operator, EffectID: id, Outcome: events.OutcomeSucceeded}))
	}
	for _, fault := range w.State.Check() {
		t.Error(fault)
	}
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("%+v", r.First)
	}
}

// audited checks that the audit finds nothing wrong with the log of a world.
func audited(t rapid.TB, w *rehearsal.World) {
	t.Helper()
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("%+v", r.First)
	}
}

// missing has a ledger go on without what it did since a time.
func missing(since events.Instant, allow ...events.OperationName) aggregate.ConfirmPlace {
	return aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: allow}, HistoryMissing: true, Since: since}
}

// What is missing was done in format 1, with a key that follows from the effect: the service
// does not know the one that the same request has now.
func TestGapOfFormat1(t *testing.T) {
	w := rehearsal.NewInFormat1()
	since := w.State.Head().Time
	w.Tick(time.Minute)
	up := w.Takeover().(aggregate.OpenLedger)
	up.Upgrade = true
	done(t, w.Do(up))
	done(t, w.Do(missing(since)))
	refused(t, w.Do(charge("c")), wire.Unsupported)
	done(t, w.Do(missing(w.State.Head().Time)))
	refused(t, w.Do(charge("c")), wire.Unsupported)
	done(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge"}}}))
	done(t, w.Do(charge("c")))
	audited(t, w)

	w = rehearsal.NewInFormat1()
	up = w.Takeover().(aggregate.OpenLedger)
	up.Upgrade = true
	done(t, w.Do(up))
	w.Tick(time.Minute)
	done(t, w.Do(missing(w.State.Head().Time)))
	done(t, w.Do(charge("c"))) // what is missing had the keys of today
	audited(t, w)
}

// A copy has the queue of requests too, and the other ledger may have taken them: what waited
// there goes out only where the service recognizes it, whatever the owner allows from now on.
func TestQueuedBeforeAGap(t *testing.T) {
	w := rehearsal.New()
	ask := func(operation events.OperationName, causal events.CausalID, since events.Instant) aggregate.Prepare {
		c := rehearsal.Submit(rehearsal.Producer, operation, plain, "run", causal)
		c.Queued = since
		return c
	}
	w.Tick(time.Minute)
	before := w.At
	w.Tick(time.Minute)
	done(t, w.Restart())
	done(t, w.Do(missing(w.State.Head().Time, "note")))
	refused(t, w.Do(ask("note", "old", before)), wire.Unsupported)
	done(t, w.Do(ask("charge", "old", before)))
	w.Tick(time.Minute)
	done(t, w.Do(ask("note", "new", w.At)))
	audited(t, w)
}

// A later gap is no reason to forget the one before: what the service has forgotten of that
// stays refused.
func TestGapBehindAGap(t *testing.T) {
	w := rehearsal.New()
	since := w.State.Head().Time
	w.Tick(30 * time.Hour) // the service remembers keys for 24 hours
	done(t, w.Restart())
	done(t, w.Do(missing(since)))
	open := w.OpenTask(rehearsal.Operator, "t2", "", events.Amounts{"usd_cents": 10_000}, rehearsal.Producer)
	open.ExpiresAt = w.At.Add(24 * time.Hour)
	done(t, w.Do(open))
	lost := rehearsal.Submit(rehearsal.Producer, "charge", plain, "run", "lost")
	lost.Request.TaskID = "t2"
	refused(t, w.Do(lost), wire.Unsupported)
	w.Tick(time.Minute)
	done(t, w.Restart())
	done(t, w.Do(missing(w.State.Head().Time)))
	refused(t, w.Do(lost), wire.Unsupported)
	done(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge"}}}))
	done(t, w.Do(lost))
	audited(t, w)
}

// The owner's word is about the gaps that there were when it was given.
func TestAllowedForOneGap(t *testing.T) {
	w := rehearsal.New()
	done(t, w.Do(missing(w.State.Head().Time, "note")))
	done(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", plain, "run", "first")))
	w.Tick(time.Hour)
	done(t, w.Restart())
	done(t, w.Do(missing(w.State.Head().Time)))
	refused(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", plain, "run", "second")), wire.Unsupported)
	audited(t, w)
}

// A service that recognizes what is missing forgets it one day. What is asked for then could be
// a request that was lost with the history, so nothing new goes out before the owner says so,
// and nothing that was prepared earlier lives to be sent then.
func TestGapOutlivesTheKeys(t *testing.T) {
	w := rehearsal.New()
	since := w.State.Head().Time
	w.Tick(time.Minute)
	done(t, w.Restart())
	done(t, w.Do(missing(since)))
	contract := w.State.Operation("charge", 0).Contract
	until := w.State.Recognized(contract)
	if want := since.Add(contract.Idempotency.Retention - contract.Timeout - time.Minute); until != want {
		t.Fatalf("the service recognizes it until %s, not %s", until, want)
	}
	open := w.OpenTask(rehearsal.Operator, "t2", "", events.Amounts{"usd_cents": 10_000}, rehearsal.Producer)
	open.ExpiresAt = until.Add(time.Hour)
	done(t, w.Do(open))
	ask := func(causal events.CausalID) aggregate.Prepare {
		c := rehearsal.Submit(rehearsal.Producer, "charge", plain, "run", causal)
		c.Request.TaskID = "t2"
		return c
	}
	w.Tick(until.Sub(w.State.Head().Time) - 10*time.Second)
	early := done(t, w.Do(ask("early"))).EffectID
	if got := w.State.Effect(early).Prepared.Binding.ExpiresAt; got != until {
		t.Errorf("it may be sent until %s, and the service forgets at %s", got, until)
	}
	w.Tick(10 * time.Second)
	refused(t, w.Do(ask("late")), wire.Unsupported)
	done(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge"}}}))
	done(t, w.Do(ask("late")))
	audited(t, w)
}

// What effects hold behind a gap may be more than any amount, and is stored to the last unit.
func TestGapHoldsMoreThanAnyAmount(t *testing.T) {
	w := rehearsal.NewInFormat(2) // a later format holds nothing for an effect that exceeds its budget
	for i, amount := range []int64{events.MaxAmount, 2} {
		cmd := rehearsal.Prepare(rehearsal.Producer, "charge", fmt.Sprintf(`{"account":"a","amount":%d}`, amount), "run", events.CausalID(fmt.Sprint(i)))
		done(t, w.Do(cmd))
	}
	done(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: w.State.Head().Time}))
	done(t, w.Do(aggregate.LoseTrack{Limit: 3}))
	record, _ := w.State.Record(aggregate.Key{Kind: aggregate.KindTask, ID: "main\x00t"})
	if want := fmt.Sprintf(`"reserved":%d`, events.MaxAmount+2); !strings.Contains(string(record), want) {
		t.Errorf("want %s: %s", want, record)
	}
}
