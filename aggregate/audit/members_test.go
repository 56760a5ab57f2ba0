package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/internal/membertest"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// memberChanges changes what the log records of each member of a request.
var memberChanges = map[string]func(*events.Prepared){
	"task_id": func(p *events.Prepared) { p.Binding.TaskID = "other" },
	"operation": func(p *events.Prepared) {
		c := rehearsal.Contract(refundContract)
		p.Binding.Operation, p.Binding.OperationVersion, p.Binding.OperationDigest = c.Name, c.Version, c.Digest
	},
	"version": func(p *events.Prepared) {
		p.Binding.OperationVersion, p.Binding.OperationDigest = 1, rehearsal.Charge(1).Digest
	},
	"payload":       func(p *events.Prepared) { p.Payload = events.Raw(`{"account":"other","amount":5}`) },
	"precondition":  func(p *events.Prepared) { p.Binding.Precondition = events.Raw(`{"etag":"x"}`) },
	"max_cost":      func(p *events.Prepared) { p.Binding.MaxCost = events.Amounts{"usd_cents": 7} },
	"expires_at":    func(p *events.Prepared) { p.RequestedExpiry = p.Binding.ExpiresAt },
	"expires_in_ms": func(p *events.Prepared) { p.RequestedExpiry = p.Binding.ExpiresAt },
	"require":       func(p *events.Prepared) { p.Require = []events.Guarantee{events.GuaranteeIdempotency} },
	"run_id":        func(p *events.Prepared) { p.Context.RunID = "other" },
	"causal_id":     func(p *events.Prepared) { p.Context.CausalID = "other" },
	"service":       func(p *events.Prepared) { p.Context.Service = "other" },
	"session":       func(p *events.Prepared) { p.Context.Session = "other" },
	"process":       func(p *events.Prepared) { p.Context.Process = "other" },
	"host_binding":  func(p *events.Prepared) { p.Context.HostBinding = "other" },
	"subject":       func(p *events.Prepared) { p.Context.Subject = "other" },
}

// isChangedRetryUnfounded changes an operator's retry, with consistent digests, and reports whether the audit
// rejects it as a retry.
func isChangedRetryUnfounded(t *testing.T, change func(*events.Prepared)) bool {
	w := rehearsal.New()
	must := mustDoIn(t, w)
	must(w.RegisterBeside(rehearsal.RetryingCharge()))
	must(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	must(w.OpenTask(rehearsal.Operator, "other", "", events.Amounts{"usd_cents": 100}, rehearsal.Producer))
	keys := map[events.RunID]events.IdempotencyKey{}
	var first events.EffectID
	for _, run := range []events.RunID{"other", "run"} {
		first = must(rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, run, "pay"))
		keys[run] = w.State.Effect(first).Prepared.Binding.IdempotencyKey
	}
	must(w.RateLimited(must(w.Claim(first))))
	retry := must(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: first})
	l := newTamperedLogFromStory(&sampleLog{World: w})
	if f := runAudit(l.rebuildHashChain()).First; f != nil {
		t.Fatalf("finding in the valid log: %+v", *f)
	}
	at := editEvent(l, retry, func(ev *event, p *events.Prepared) {
		change(p)
		b, c := &p.Binding, &p.Context
		b.PayloadSHA256, b.ContextSHA256, b.IdempotencyKey = events.DigestBytes(p.Payload), events.DigestOf(c), keys[c.RunID]
		p.BindingDigest = events.DigestOf(b)
		ev.Operation, ev.TaskID, ev.RunID, ev.CausalID = b.Operation, b.TaskID, c.RunID, c.CausalID
	})
	f := runAudit(l.rebuildHashChain()).First
	t.Logf("first finding: %+v", f)
	return f != nil && f.Code == audit.RetryUnfounded && f.Position == at
}

func TestEveryMemberIsFixedForAnOperatorsRetry(t *testing.T) {
	membertest.Check(t, nil, func(t *testing.T, member string) bool {
		if memberChanges[member] == nil {
			t.Fatalf("memberChanges needs a change of %q", member)
		}
		return isChangedRetryUnfounded(t, memberChanges[member])
	})
	if !isChangedRetryUnfounded(t, func(p *events.Prepared) { p.RequestSHA256 = events.DigestBytes(nil) }) {
		t.Error("a retry with another request digest passed the audit, want a finding")
	}
}
