package effecttest

import (
	"maps"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A command without a reply subject is not executed, and becomes one denial however many nodes
// receive it. A read loses nothing, and leaves no denial.
func TestCommandWithoutReplySubjectIsDenied(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *testnode.Fixture{
		"one node": func(t *testing.T) *testnode.Fixture { return testnode.Start(t, testnode.NewService(t)) },
		"two nodes": func(t *testing.T) *testnode.Fixture {
			_, leader, _ := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
			return leader
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			publish := func(who string, verb wire.Verb) {
				testnode.Must(t, r.UserClient(who).Conn().Publish(wire.APISubject("main", events.Principal(who), verb), events.CanonicalOf(testnode.NewChargeRequest("r", "lost", 1))))
			}
			publish("producer", wire.EffectGet)
			publish("operator", wire.TaskOpen)
			publish("operator", wire.LedgerUpgrade)
			publish("operator", wire.ArchiveRun)
			want := map[wire.Verb]int{wire.TaskOpen: 1, wire.LedgerUpgrade: 1, wire.ArchiveRun: 1, wire.EffectSubmit: 10}
			for range want[wire.EffectSubmit] {
				publish("producer", wire.EffectSubmit)
			}
			testnode.Eventually(t, "the denials are stored", func() bool { return len(r.ListDenials()) >= 13 })
			if e := testnode.MustCall(t, testnode.NewSubmitCall(r.UserClient("producer"), "lost")); e.Repeat {
				t.Error("the published request created an effect, want none")
			}
			got := map[wire.Verb]int{}
			for _, d := range r.ListDenials() {
				got[d.Verb]++
				if d.Code != wire.InvalidRequest || d.CausalID != "lost" || !strings.Contains(d.Message, "no reply subject") {
					t.Errorf("denial = %+v, want invalid_request with the step and the cause", d)
				}
			}
			if !maps.Equal(got, want) {
				t.Errorf("denials = %v, want %v", got, want)
			}
		})
	}
}

// A flood of such commands is counted in the status where it is not stored.
func TestFloodWithoutReplySubjectIsBounded(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	producer := r.UserClient("producer")
	testnode.Eventually(t, "denials are counted instead of stored", func() bool {
		for range 600 {
			testnode.Must(t, producer.Conn().Publish(wire.APISubject("main", "producer", wire.EffectSubmit), []byte("\xff")))
		}
		testnode.MustCall(t, testnode.NewSubmitCall(producer, "healthy"))
		return testnode.MustCall(t, r.UserClient("operator").Status).Intake.DenialsDropped > 0
	})
}
