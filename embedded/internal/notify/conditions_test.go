package notify

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Invariant N2.
func TestDeadlineOfResubmissionIsNotifiedOnce(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w, posts, history := rehearsal.New(), 0, notificationHistory{}
		do := func(c aggregate.Command) events.EffectID {
			t.Helper()
			d := w.Do(c)
			if d.Refusal != nil {
				t.Fatalf("%T: refusal = %v, want none", c, d.Refusal)
			}
			return d.EffectID
		}
		do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: w.At.Add(1000 * time.Hour).String()}))
		do(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Charge(2).Text, "retention: 24h", "retention: 100h", 1))})
		var unknown []events.EffectID
		lose := func() {
			id := do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "run", events.CausalID(fmt.Sprint(len(unknown)))))
			unknown = append(unknown, do(w.Report(do(w.Claim(id)), events.OutcomeUnknown, nil)))
		}
		s := New(Config{Receivers: []home.NotifyConfig{{On: "attention"}}, Link: func(string) string { return "" },
			View: func() monitor.View { return monitor.View{State: w.State, Now: w.At, Leads: true, ClockTrusted: true} }}).subscribers[0]
		count := func(_ context.Context, n *Notice) error {
			if n.Operation == "charge" && strings.Contains(n.Text, "resubmit_same_key") {
				posts++
			}
			return nil
		}
		pass := func(hours, want int, when string) {
			t.Helper()
			for range hours {
				time.Sleep(time.Hour)
				w.Tick(time.Hour)
				(&conditionReporter{post: count}).poll(t.Context(), s.currentConditions(), history) // only the history survives a restart
				maps.DeleteFunc(history, isOutdated)
			}
			if posts != want {
				t.Fatalf("%s: %d notifications, want %d", when, posts, want)
			}
		}
		lose()
		pass(1, 0, "at first")
		lose()
		pass(48, 0, "in the first half")
		pass(1, 1, "at half time")
		do(w.Settle(rehearsal.Operator, unknown[0], events.OutcomeSucceeded))
		pass(2, 1, "when the second effect has the earliest deadline")
		lose()
		pass(30, 1, "more than a day later, with a new effect")
		do(w.Settle(rehearsal.Operator, unknown[1], events.OutcomeSucceeded))
		pass(19, 1, "in the first half of the new effect")
		pass(1, 2, "at half time of the new effect")
		pass(60, 2, "after its deadline")
	})
}
