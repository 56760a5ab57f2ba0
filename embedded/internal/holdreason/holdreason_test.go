package holdreason

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// fakeBacklogDispatcher is a fake dispatcher that reports the given effects as waiting.
type fakeBacklogDispatcher map[events.EffectID]wire.Held

func (w fakeBacklogDispatcher) HeldBy(id events.EffectID) (wire.Held, bool) {
	h, ok := w[id]
	return h, ok
}

func (w fakeBacklogDispatcher) HeldCohort(_ *aggregate.State, c aggregate.Cohort) (wire.Held, bool) {
	return w.HeldBy(c.Effect.ID)
}

// When effects are waiting in the leader's dispatcher, a standby can also report why they are
// waiting. It does so without modifying the effect views, which are shared between requests.
func TestStandbyReportsWhyEffectsAreHeld(t *testing.T) {
	t.Parallel()
	unreachable := wire.Held{Operation: "charge", HeldBy: wire.HeldByUnreachable, Effects: 1, Until: rehearsal.Start, Detail: "connection refused"}
	w := rehearsal.New()
	farID := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "r", "far")).EffectID
	nearID := w.Do(rehearsal.Submit(rehearsal.Other, "note", "{}", "o", "near")).EffectID
	leader := Annotator{HasWriter: func() bool { return true }, Conn: connect(t), Subject: "held", Logger: slog.Default()}
	leader.State = func() *aggregate.State { return w.State }
	standby := leader
	leader.Dispatcher = fakeBacklogDispatcher{farID: unreachable, nearID: {Operation: "note", HeldBy: wire.HeldByConcurrency, Effects: 1}}
	standby.Dispatcher = fakeBacklogDispatcher{nearID: {Operation: "note", HeldBy: wire.HeldByConcurrency, Effects: 1}}
	standby.HasWriter = func() bool { return false }
	annotated := func(reply any, refusal *wire.Error) (any, *wire.Error) {
		return standby.Annotate(func(context.Context, endpoint.Request) (any, *wire.Error) { return reply, refusal })(t.Context(), endpoint.Request{})
	}
	far, near := &wire.Effect{EffectID: farID, State: wire.StateAdmitted}, &wire.Effect{EffectID: nearID, State: wire.StateAdmitted}
	if reply, _ := annotated(near, nil); reply.(*wire.Effect).HeldBy != wire.HeldByConcurrency {
		t.Errorf("without a leader, the standby's own reason is missing: %+v", reply)
	}

	go leader.ServeStandbys(t.Context())
	for name, hasReason := range map[string]func() bool{
		"effect": func() bool {
			reply, _ := annotated(far, nil)
			e := reply.(*wire.Effect)
			return e.HeldBy == unreachable.HeldBy && e.HeldUntil == unreachable.Until && e.HeldDetail == unreachable.Detail
		},
		"refusal": func() bool {
			_, refusal := annotated(nil, &wire.Error{Code: wire.WaitTimeout, Effect: far})
			return refusal.Effect.HeldBy == unreachable.HeldBy
		},
		"list": func() bool {
			list := &wire.List[*wire.Effect]{Items: []*wire.Effect{far, near}}
			_, refusal := annotated(list, nil)
			return refusal == nil && list.Items[0].HeldBy == unreachable.HeldBy && list.Items[1].HeldBy == wire.HeldByConcurrency
		},
		"status": func() bool {
			backlog := standby.Backlog(t.Context(), monitor.Owner())
			return len(backlog) == 2 && backlog[1].Effects == 1 // both nodes have queued it
		},
	} {
		// Poll for the reason, because the leader subscribes in the background and only provides
		// reasons on a best-effort basis.
		if !wait.Until(t.Context(), time.Minute, 5*time.Millisecond, hasReason) {
			t.Fatalf("%s: the leader's reason is missing", name)
		}
	}
	for who, want := range map[aggregate.Caller][]events.OperationName{rehearsal.Operator: {"charge", "note"}, rehearsal.Producer: {"charge"},
		rehearsal.Other: {"note"}, rehearsal.Foreman: nil, rehearsal.Stranger: nil} {
		var got []events.OperationName
		for _, held := range leader.localReasons(heldEffectsQuery{BacklogOf: &who}).Backlog {
			got = append(got, held.Operation)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s sees waiting effects of %v, want %v", who.Actor(), got, want)
		}
	}
	if far.HeldBy != "" || near.HeldBy != "" {
		t.Error("a shared view was modified")
	}
}

// connect starts a NATS server and returns a connection to it.
func connect(t *testing.T) *nats.Conn {
	t.Helper()
	return testkit.StartNATS(t, &server.Options{}).Connect(nats.CustomInboxPrefix(wire.InboxPrefix + "node"))
}
