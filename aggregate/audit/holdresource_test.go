package audit_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const resourceContract = `name: pay
version: %d
input: {type: object, properties: {to: {type: string}}}
resource: to/${payload.to}
exposes: [to]
expires: 24h
hold_after: %d
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: response.status == 429, outcome: no_effect, retry: true}
%s
`

// The audit accepts the ledger's claims with throttled probes, tests of resources and `per_resource`, even if a
// hold began before the upgrade.
func TestAuditAgreesWithLedgerAboutProbesOfResources(t *testing.T) {
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	probes := map[bool]int{}
	recorded := rehearsal.ResumeAll(t) // in format 7
	for n := range tiertest.Pick(8, 30, 300) {
		w := rehearsal.Resume(recorded[n%len(recorded)].Entries)
		w.Upgrade()
		walkThroughProbes(w, random, probes)
		if r := runAudit(w.Entries); r.First != nil {
			t.Fatalf("first finding = %+v, want none", r.First)
		}
	}
	if len(probes) != 2 {
		t.Errorf("probes by whether their resource was untried = %v, want both kinds", probes)
	}
}

// walkThroughProbes makes random moves, and counts the probes by whether their resource was untried.
func walkThroughProbes(w *rehearsal.World, random *rand.Rand, probes map[bool]int) {
	waiting, sent := effectsIn(w, wire.StateAdmitted), effectsIn(w, wire.StateDispatched)
	for step := 41; step < 500; step++ { // the recorded log has the earlier steps
		switch n := random.IntN(100); {
		case step%125 == 0:
			settings := []string{"", "per_resource: {}"}[random.IntN(2)]
			w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(resourceContract, step+1, 1+random.IntN(3), settings))})
		case n < 1:
			w.Do(resumePay)
		case n < 25:
			w.Tick(time.Duration(random.IntN(6)) * time.Second)
		case n < 50 && len(sent) > 0:
			i := random.IntN(len(sent))
			report := w.Report(sent[i], []events.Outcome{events.OutcomeUnknown, events.OutcomeNoEffect, events.OutcomeSucceeded}[random.IntN(5)/2], nil)
			if r := &report.Result; r.Outcome == events.OutcomeNoEffect {
				r.Retry, r.Reason, r.Evidence.Rule, r.Evidence.Status = true, events.ReasonClassified, "outcomes[1]", 429
			}
			w.Do(report)
			sent = slices.Delete(sent, i, i+1)
		case len(waiting) < 4:
			payload := fmt.Sprintf(`{"to":"%c"}`, "aAbcde"[random.IntN(6)])
			waiting = append(waiting, w.Do(rehearsal.Submit(rehearsal.Producer, "pay", payload, "run", events.CausalID(fmt.Sprint(step)))).EffectID)
		default:
			i := random.IntN(len(waiting))
			claim := w.Claim(waiting[i])
			claim.ResourceTest = random.IntN(5) == 0
			d := w.Do(claim)
			if d.Claimed {
				sent = append(sent, claim.EffectID)
			}
			if h := w.State.HoldOf("pay"); d.Claimed && h.InForce() {
				probes[h.Untried.Probe == claim.EffectID]++
			}
			if d.Refusal == nil {
				waiting = slices.Delete(waiting, i, i+1)
			}
		}
	}
}
