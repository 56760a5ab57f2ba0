package dispatcher

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestUnsafeRuleStopsSettlingWhenItsVersionIsClosed(t *testing.T) {
	runWithPacedHarness(t, "  - {when: response.status >= 500, outcome: no_effect}", func(t *testing.T, p *pacedHarness) {
		closed, release := context.WithCancel(t.Context())
		p.respond = func(n int) operation.Response {
			if n > 0 {
				<-closed.Done()
			}
			return operation.Response{Status: 500}
		}
		p.startDispatcher()
		before := p.submit("note", "before")
		p.sleepAndGetRequests(time.Second)
		inFlight := p.submit("note", "in flight")
		p.sleepAndGetRequests(time.Second)
		p.do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(pacedNoteContract(3, ""))})
		release()
		p.sleepAndGetRequests(time.Second)
		if d := p.effect(before).Settled; d == nil || d.Outcome != events.OutcomeNoEffect {
			t.Errorf("under the open version: %+v, want no_effect", d)
		}
		if e := p.effect(inFlight); e.Settled != nil || e.Unknown == nil || !strings.Contains(e.Unknown.Evidence.Detail, "no_effect_on_server_error") {
			t.Errorf("under the closed version: %s (%+v), want unknown with the rule's error", e.State, e.Unknown)
		}
	})
}
