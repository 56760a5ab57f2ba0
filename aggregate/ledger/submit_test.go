package ledger

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestWaitFollowsARetryInTheEntryOfItsRepeat(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(`name: note
version: 2
input: {type: object}
resource: notes
keep_trying: true
expires: 1h
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/"}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`)})
	request := rehearsal.Submit(rehearsal.Producer, "note", "{}", "run", "step")
	first := w.Do(request).EffectID
	w.Do(w.Claim(first))
	report := w.Report(first, events.OutcomeNoEffect, nil)
	report.Result.Reason, report.Result.Evidence.Status = events.ReasonNotSent, 0
	repeat := w.Batch(request, report)[0]
	v, refusal := Outcome{Decision: repeat, State: w.State, At: w.At}.awaitedReply(wire.WaitTerminal)
	if refusal != nil || v.EffectID == first || v.State != wire.StateAdmitted {
		t.Errorf("reply = %+v, %v, want the admitted retry of %s", v, refusal, first)
	}
}
