package audit_test

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const readOnlyContractYAML = `name: look
version: 1
input: {type: object}
resource: files
read_only: true
cost: {}
adapter: {kind: mcp, command: [/bin/server], tool: look}
outcomes: [{when: response.status == 0, outcome: succeeded}]
`

// readOnlyEffectsLog is a valid log that contains one read-only effect for each way in which a read
// can end. It also contains a charge that was dispatched but never received a result.
type readOnlyEffectsLog struct {
	*rehearsal.World
	timedOut, orphaned, unsent, charge events.EffectID
}

func newReadOnlyEffectsLog(t *testing.T) readOnlyEffectsLog {
	w := rehearsal.New()
	must := func(c aggregate.Command) events.EffectID {
		t.Helper()
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		return d.EffectID
	}
	read := func(step events.CausalID) events.EffectID {
		submit := rehearsal.Submit(rehearsal.Producer, "look", `{}`, "run", step)
		submit.Retry = true
		return must(submit)
	}
	must(aggregate.RegisterOperation{Contract: rehearsal.Contract(readOnlyContractYAML)})
	must(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	l := readOnlyEffectsLog{w, read("a"), read("b"), read("c"), must(rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "pay"))}
	must(w.Abandon(l.unsent))
	if again := read("c"); again != l.unsent {
		t.Error("a read was retried")
	}
	for _, id := range []events.EffectID{l.timedOut, l.orphaned, l.charge} {
		must(w.Claim(id))
	}
	must(w.Report(l.timedOut, events.OutcomeUnknown, nil))
	w.Tick(time.Minute)
	must(aggregate.Sweep{Limit: 10})
	// this result arrives after the effect has been settled
	must(w.Report(l.orphaned, events.OutcomeSucceeded, nil))
	return l
}

func TestLostReadsSettleAsNoEffect(t *testing.T) {
	l := newReadOnlyEffectsLog(t)
	for id, reason := range map[events.EffectID]events.Reason{l.timedOut: events.ReasonTimeout, l.orphaned: events.ReasonDispatcherLost, l.unsent: events.ReasonUnsendable} {
		if v := l.State.View(l.State.Effect(id), l.At); v.Outcome != events.OutcomeNoEffect || v.Reason != reason || v.Retryable || v.Contradicted != nil {
			t.Errorf("%s: effect = %+v, want no_effect for that reason, neither retryable nor contradicted", reason, v)
		}
	}
	if account := l.State.Task(rehearsal.Producer.Tenant, "t").Accounts[aggregate.UnitEffects]; account.Spent != 2 || account.Reserved != 1 {
		t.Errorf("want two claimed reads spent, and the charge reserved: %+v", account)
	}
	if errs := l.State.Check(); errs != nil {
		t.Error(errs)
	}
	if f := runAudit(l.Entries).First; f != nil {
		t.Errorf("finding in the valid log: %+v", *f)
	}
}

func TestAuditDetectsForgedReadOnlyEffects(t *testing.T) {
	one := events.Amounts{aggregate.UnitEffects: 1}
	for name, c := range map[string]struct {
		code  audit.Code
		forge func(readOnlyEffectsLog, *tamperedLog)
	}{
		"a claimed read is free": {audit.CostMismatch, func(l readOnlyEffectsLog, d *tamperedLog) {
			editEvent(d, l.timedOut, func(_ *event, s *events.Settled) { s.Cost = events.Amounts{} })
		}},
		"an unclaimed read is charged": {audit.CostMismatch, func(l readOnlyEffectsLog, d *tamperedLog) {
			editEvent(d, l.unsent, func(_ *event, s *events.Settled) { s.Cost = one })
		}},
		"a lost read is unknown": {audit.ContractMismatch, func(l readOnlyEffectsLog, d *tamperedLog) {
			i, j := findEvent[events.Settled](d, l.timedOut, 0)
			d.log[i].Events[j].Type, d.log[i].Events[j].Data = events.TypeUnknown, events.Unknown{Reason: events.ReasonTimeout}
		}},
		"a lost charge has no effect": {audit.ContractMismatch, func(l readOnlyEffectsLog, d *tamperedLog) {
			i, j := findEvent[events.Unknown](d, l.charge, 0)
			d.log[i].Events[j].Type, d.log[i].Events[j].Data = events.TypeSettled, events.Settled{Outcome: events.OutcomeNoEffect,
				Reason: events.ReasonDispatcherLost, Cost: events.Amounts{}, Evidence: events.Evidence{Source: "ledger"}}
		}},
	} {
		l := newReadOnlyEffectsLog(t)
		d := newTamperedLogFromStory(&sampleLog{World: l.World})
		c.forge(l, d)
		if f := runAudit(d.rebuildHashChain()).First; f == nil || f.Code != c.code {
			t.Errorf("%s: %+v, want %s", name, f, c.code)
		}
	}
}

// A gap in the history blocks every version of an operation that writes, whether it is older or
// newer than a read-only one.
func TestGapDoesNotBlockReads(t *testing.T) {
	for _, format := range []int{3, events.NewestLogFormat} {
		w := rehearsal.Reenact(t, format)
		must := func(c aggregate.Command) {
			t.Helper()
			if d := w.Do(c); d.Refusal != nil {
				t.Fatal(d.Refusal)
			}
		}
		register := func(replacements ...string) {
			t.Helper()
			must(w.RegisterBeside(rehearsal.Contract(strings.NewReplacer(replacements...).Replace(readOnlyContractYAML))))
		}
		wantBlocked := func(version int64, step events.CausalID, want bool) {
			t.Helper()
			submit := rehearsal.Submit(rehearsal.Producer, "look", `{}`, "run", step)
			submit.Request.Version = version
			refusal := w.Do(submit).Refusal
			if (refusal != nil) != want || want && refusal.Code != wire.Unsupported {
				t.Errorf("format %d, step %s: refusal = %v, want blocked = %v", format, step, refusal, want)
			}
		}
		register("read_only: true\n", "")
		register("version: 1", "version: 2")
		must(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
		must(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: w.State.Head().Time})
		w.Upgrade()
		wantBlocked(0, "read", false)
		wantBlocked(1, "older-write", true)
		register("version: 1", "version: 3", "read_only: true\n", "")
		wantBlocked(0, "newer-write", true)
		wantBlocked(2, "older-read", false)
		a := audit.New()
		for _, s := range w.Entries {
			a.Entry(s)
		}
		if first := a.Report().First; first != nil {
			t.Errorf("format %d: the audit found %+v, want no finding", format, first)
		}
	}
}
