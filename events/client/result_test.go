package client

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestAcceptedJobReportsItsCompletion(t *testing.T) {
	job := Settled{wire.Effect{Outcome: events.OutcomeSucceeded, Means: events.MeansAccepted, Completion: &wire.Completion{Outcome: events.OutcomeFailed}}}
	if got := job.String(); got != "succeeded (accepted), completion: failed" {
		t.Error(got)
	}
}
