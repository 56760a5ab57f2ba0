package rehearsal

import (
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Correct returns an operator's signed command for the next correction of an effect.
func (w *World) Correct(c aggregate.Caller, id events.EffectID, cost events.Amounts, releaseKey bool) aggregate.Correct {
	return w.correct(c, id, cost, releaseKey, false)
}

// FinishJob is like [World.Correct], and also states that the effect's late jobs have finished.
func (w *World) FinishJob(c aggregate.Caller, id events.EffectID, cost events.Amounts, releaseKey bool) aggregate.Correct {
	return w.correct(c, id, cost, releaseKey, true)
}

func (w *World) correct(c aggregate.Caller, id events.EffectID, cost events.Amounts, releaseKey, jobFinished bool) aggregate.Correct {
	document := events.CanonicalOf(map[string]any{"source": "the bank", "reference": "statement 12"})
	text := map[string]any{"v": 1, "ledger_id": LedgerID, "effect_id": id, "cost": cost, "release_key": releaseKey, "number": 1,
		"evidence_sha256": events.DigestBytes(document), "operator": c.Actor(), "issued_at": w.At}
	if e := w.State.Effect(id); e != nil {
		text["binding_digest"], text["number"] = e.Prepared.BindingDigest, len(e.Corrections)+1
	}
	if jobFinished {
		text["job_finished"] = true
	}
	signed := policy.Signed{Statement: string(events.CanonicalOf(text))}
	signed.Signature, signed.PublicKey = sign(c, signed.Statement)
	return aggregate.Correct{Caller: c, EffectID: id, Cost: cost, ReleaseKey: releaseKey, JobFinished: jobFinished, Signed: &signed,
		Evidence: events.Evidence{Named: document, Reference: "statement 12"}}
}

// randomCorrection returns a random command that corrects a settled effect, or that raises or closes
// an alarm.
func (w *Walker) randomCorrection() aggregate.Command {
	id := w.pickEffect(wire.StateSettled)
	switch e := w.State.Effect(id); w.Pick(6) {
	case 0, 1:
		return aggregate.Acknowledge{Caller: w.pickOperator(), EffectID: id, Reason: "checked"}
	case 2:
		if e != nil {
			return aggregate.ReportUnapplied{Tenant: e.Tenant, RunID: e.Prepared.Context.RunID, CausalID: e.Prepared.Context.CausalID,
				Operation: e.Operation(), Fingerprint: events.DigestBytes(fmt.Append(nil, w.Pick(2)))}
		}
	}
	e := w.State.Effect(id)
	hasLateJob := e != nil && (len(e.RunningJobs) > 0 || e.Corroborated != nil && e.Corroborated.Means == events.MeansAccepted)
	return w.correct(w.pickOperator(), id, events.Amounts{"usd_cents": []int64{0, 0, 3, 150}[w.Pick(4)]}, w.Pick(2) == 0, hasLateJob && w.Pick(2) == 0)
}
