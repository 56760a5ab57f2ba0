package reconciler

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An executor may begin a request until its deadline, even if the node has stopped waiting long before.
func TestAbsenceWaitsForTheDeadlineOfAnExecutor(t *testing.T) {
	claimDeadline := func(s *story) events.Instant {
		claim := s.latest().Claim
		return claim.At.Add(time.Duration(claim.DeadlineMS) * time.Millisecond)
	}
	for name, lose := range map[string]func(*story) (deadline events.Instant){
		"the connection closes": func(s *story) events.Instant {
			s.timeOut()
			return claimDeadline(s)
		},
		"the node is killed": func(s *story) events.Instant {
			s.restart()
			s.must(aggregate.Orphaned{EffectID: s.first})
			return claimDeadline(s)
		},
		"the node is killed after a resubmission": func(s *story) events.Instant {
			s.timeOut()
			s.must(s.start(events.MethodResubmitSameKey, operation.Response{Status: 500}))
			s.restart()
			return s.latest().Attempts[0].Deadline
		},
	} {
		t.Run(name, func(t *testing.T) {
			contract, _, _ := strings.Cut(storyContract, "adapter:")
			s := newStoryOf(t, contract+"adapter: {kind: nats}\n"+strings.NewReplacer(
				"response.status == 429, outcome: no_effect, retry: true", "response.status == 0, outcome: succeeded",
				"reconcile:\n", enforcedKey+"reconcile:\n  resubmit_same_key: true\n").Replace(lostRequestSettings))
			deadline := lose(s)
			s.world.At = deadline.Add(storyWindow - time.Second)
			wantInconclusive(t, s.query(absent), "the query was early", true)
			s.wait(time.Second)
			s.query(absent)
			s.wantAttempts(2, wire.StateAdmitted)
		})
	}
}
