package attention

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// A ledger has the operation "bill", which has no business key, and needs an approval above 100 cents.
type ledger struct {
	*rehearsal.World
	t     *testing.T
	steps int
}

func newLedger(t *testing.T) *ledger {
	w := &ledger{World: rehearsal.New(), t: t}
	w.do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.register(4, "")
	return w
}

func (w *ledger) register(version int64, settings string) {
	w.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Bill(version).Text + settings)})
}

func (w *ledger) do(c aggregate.Command) events.EffectID {
	w.t.Helper()
	d := w.Do(c)
	if d.Refusal != nil {
		w.t.Fatalf("%T: refusal = %v, want none", c, d.Refusal)
	}
	return d.EffectID
}

func (w *ledger) request(cents int) aggregate.Prepare {
	return rehearsal.Submit(rehearsal.Producer, "bill", fmt.Sprintf(`{"account":"a%d","amount":%d}`, w.steps, cents), "run", events.CausalID(fmt.Sprint(w.steps)))
}

func (w *ledger) submit(cents int) events.EffectID {
	w.steps++
	return w.do(w.request(cents))
}

func (w *ledger) end(id events.EffectID, o events.Outcome, cents int64) events.EffectID {
	return w.do(w.Report(w.do(w.Claim(id)), o, events.Amounts{"usd_cents": cents}))
}

// supersede corrects a payment of 9 cents to 6 while it is in flight, and then reports its outcome.
func (w *ledger) supersede(o events.Outcome, cents int64) events.EffectID {
	id := w.do(w.Claim(w.submit(9)))
	correction := w.request(6)
	correction.Replaces = id
	w.Do(correction)
	return w.do(w.Report(id, o, events.Amounts{"usd_cents": cents}))
}

// item returns the only item.
func (w *ledger) item() Item {
	w.t.Helper()
	r := w.report(Sources{}, &rehearsal.Operator)
	if len(r.Items) != 1 {
		w.t.Fatalf("items = %+v, want one", r.Items)
	}
	return r.Items[0]
}

func (w *ledger) report(x Sources, reader *aggregate.Caller) Report {
	w.t.Helper()
	p, err := projector.Open("p", projector.Options{FS: vfs.NewMem(), Now: func() events.Instant { return w.At }})
	if err != nil {
		w.t.Fatal(err)
	}
	defer func() { _ = p.Close() }()
	if err := p.ApplyMany(w.t.Context(), w.Entries); err != nil {
		w.t.Fatal(err)
	}
	x.Projection, x.Now = p, w.At
	r, err := x.Report(w.t.Context(), reader)
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

func (w *ledger) forbidBills() {
	id := w.submit(9)
	w.do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy + `forbid(principal in Role::"producer", action, resource);`})
	w.Do(w.Claim(id))
}

func (w *ledger) loseHistory() {
	w.end(w.submit(9), events.OutcomeFailed, 0)
	w.do(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time,
		Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"bill"}}})
}

func (w *ledger) holdBacklog() {
	w.register(8, "hold_after: 1\n")
	failed := w.submit(9)
	w.submit(9)
	w.do(w.RateLimited(w.do(w.Claim(failed))))
	w.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: failed})
}

func TestItemHasTheRemedyOfTheVerdict(t *testing.T) {
	const list, reissue = "effectd list --attention", "effectd retry --replace --operation bill --cause "
	for name, c := range map[string]struct {
		history func(*ledger)
		remedy  string   // its beginning
		says    []string // or does not, after "!"
	}{
		"declined": {func(w *ledger) { w.end(w.submit(9), events.OutcomeFailed, 0) }, reissue + "failed",
			[]string{"final answer", "only silence", "permanently", "by hand", "!only the producer"}},
		"throttled after an approval": {func(w *ledger) {
			id := w.do(w.Approve(rehearsal.Approver, w.submit(900)))
			w.do(w.RateLimited(w.do(w.Claim(id))))
		}, "effectd retry --operation bill --cause not_retried", []string{"needs new approvals"}},
		"only prepared": {func(w *ledger) {
			prepare := w.request(9)
			prepare.Admit = false
			w.do(prepare)
			w.Tick(time.Hour)
		}, list, []string{"submit the request again with --retry", "permanently", "!--replace", "!effectd retry"}},
		"the policy still forbids it": {(*ledger).forbidBills, list, []string{"once the policy allows it again", reissue + "policy_denied"}},
		"the policy was put back": {func(w *ledger) {
			w.forbidBills()
			w.do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
		}, reissue + "policy_denied", []string{"!once", "!new step"}},
		"history is missing": {(*ledger).loseHistory, list, []string{reissue, "gap"}},
		"its task has expired": {func(w *ledger) {
			w.end(w.submit(9), events.OutcomeFailed, 0)
			w.At = w.State.Task("main", "t").ExpiresAt
		}, list, []string{"effectd retry --replace --to-task TASK"}},
		"held": {(*ledger).holdBacklog, list, []string{"effectd resume --operation bill", "!--replace", "!dismiss"}},
		"held, with a newer version": {func(w *ledger) {
			w.holdBacklog()
			w.register(12, "")
		}, reissue + "failing", []string{"version 12", "!resume"}},
		"unknown": {func(w *ledger) { w.end(w.submit(9), events.OutcomeUnknown, 0) }, list,
			[]string{"effectd reconcile", "effectd settle", "effectd acknowledge", "!dismiss", "!revoke"}},
		"superseded and paid": {func(w *ledger) { w.supersede(events.OutcomeSucceeded, 9) }, list,
			[]string{"the old request was already paid", "first confirm the right amount with its producer; then pay or recover any difference", "!effectd retry", "!submit", "!revoke"}},
		"superseded and declined": {func(w *ledger) { w.supersede(events.OutcomeFailed, 0) }, list,
			[]string{"the old request was not paid", "!difference", "submit the request again with --replace", "!effectd retry"}},
		"superseded and returned": {func(w *ledger) {
			w.do(w.Correct(rehearsal.Operator, w.supersede(events.OutcomeSucceeded, 9), events.Amounts{"usd_cents": 0}, true))
		}, list, []string{"the old request was taken back"}},
		"one of many superseded was paid": {func(w *ledger) {
			w.supersede(events.OutcomeFailed, 0)
			w.supersede(events.OutcomeSucceeded, 9)
			for range 20 {
				w.supersede(events.OutcomeFailed, 0)
			}
		}, list, []string{"already paid or performed for 1 of them", "not paid or performed for 21 of them", "where the old amount was paid", "for some, "}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLedger(t)
			c.history(w)
			w.Tick(2 * aggregate.AttentionGrace)
			item := w.item()
			t.Log(item.Message)
			if !strings.HasPrefix(item.Remedy, c.remedy) {
				t.Errorf("remedy = %q, want %q", item.Remedy, c.remedy)
			}
			for _, text := range c.says {
				if text, isAbsent := strings.CutPrefix(text, "!"); strings.Contains(item.Message, text) == isAbsent {
					t.Errorf("message = %q, want %q in it: %t", item.Message, text, !isAbsent)
				}
			}
			if strings.HasPrefix(item.Remedy, "effectd retry") {
				w.do(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: item.Samples[0], Replace: strings.Contains(item.Remedy, "--replace")})
			}
		})
	}
}

func TestItemHasTheCorrectedAmountOnlyIfEveryOneIsKnown(t *testing.T) {
	w := newLedger(t)
	w.supersede(events.OutcomeSucceeded, 9)
	w.supersede(events.OutcomeFailed, 0)
	if item := w.item(); item.Amounts["usd_cents"] != 18 || item.Corrected["usd_cents"] != 12 {
		t.Errorf("amounts = %v and corrected = %v, want 18 and 12 cents", item.Amounts, item.Corrected)
	}
	id := w.submit(9)
	invalid := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "bill",
		Payload: events.Raw(`{"account":"a","amount":"six"}`), SealedContext: rehearsal.Sealed("run", "3")})
	invalid.Admit, invalid.Replaces, invalid.Queued = true, id, w.At
	w.Do(invalid)
	if item := w.item(); item.Count != 3 || len(item.Corrected) > 0 {
		t.Errorf("count = %d and corrected = %v, want 3 and no amount", item.Count, item.Corrected)
	}
}

func TestItemStatesTheBudgetOnlyIfItCoversEveryEffect(t *testing.T) {
	for name, c := range map[string]struct {
		effects int
		after   time.Duration
		reader  *aggregate.Caller
		want    string
	}{
		"more than the samples": {20, 2 * time.Minute, &rehearsal.Operator, "1.89"},
		"in a notification":     {2, 2 * time.Minute, nil, "N"},
		"a few have expired":    {2, time.Hour, &rehearsal.Operator, "0.27"},
		"many have expired":     {20, time.Hour, &rehearsal.Operator, "N"},
	} {
		w := newLedger(t)
		w.exceedBudget(c.effects)
		w.Tick(c.after)
		w.do(aggregate.Sweep{Limit: 100})
		if got, want := w.report(Sources{}, c.reader).Items[0].Choices[0].Command, "effectd task amend t --budget USD="+c.want; got != want {
			t.Errorf("%s: command = %q, want %q", name, got, want)
		}
	}
}

func TestFileOfOperationIsFoundByItsText(t *testing.T) {
	w, dir := newLedger(t), t.TempDir()
	files := []string{filepath.Join(dir, "bill.yaml"), filepath.Join(dir, "new.yml")}
	os.WriteFile(files[0], []byte(rehearsal.Bill(1).Text), 0o600)
	os.WriteFile(files[1], []byte(rehearsal.Bill(4).Text), 0o600)
	b := &builder{state: w.State, Sources: Sources{OperationFiles: func() (_, _ []string, _ error) { return files, nil, nil }}}
	if got, want := b.findFile("bill"), "operations/new.yml"; got != want {
		t.Errorf("file = %q, want %q", got, want)
	}
}

func TestDelayedCallsNameTheResume(t *testing.T) {
	w := newLedger(t)
	w.do(aggregate.RegisterOperation{Contract: rehearsal.Contract("name: job\nversion: 1\nadapter: {kind: caller}\n")})
	w.do(aggregate.ChangePolicy{Text: `@id("all") permit(principal, action, resource);`})
	var latest events.EffectID
	begin := func(secret string) *aggregate.Effect {
		c := rehearsal.Submit(rehearsal.Producer, "job", `{}`, wire.CallerRun("job"), "k")
		c.NonceSHA256, c.Replaces = aggregate.DigestNonce(secret), latest
		latest = w.do(c)
		return w.State.Effect(latest)
	}
	for n := range 9 {
		secret := fmt.Sprint(n)
		e := begin(secret)
		if retry := e.Prepared.Binding.Retry; retry != nil {
			w.Tick(time.Duration(retry.DelayMS) * time.Millisecond)
		}
		claim := w.Claim(e.ID)
		claim.NonceSHA256, claim.CredentialSHA256, claim.DeadlineMS = aggregate.DigestNonce(secret), "", time.Minute.Milliseconds()
		w.do(claim)
		w.do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: e.ID, Nonce: secret, Result: aggregate.Result{Outcome: events.OutcomeNoEffect}})
	}
	begin("last")
	w.Tick(aggregate.AttentionGrace + time.Second)
	items := w.report(Sources{}, &rehearsal.Operator).Items
	if len(items) != 1 || items[0].Cause != wire.AttentionRetrying {
		t.Fatalf("items = %+v, want one with the cause retrying", items)
	}
	wantItem(t, items[0], "effectd resume --operation job")
}
