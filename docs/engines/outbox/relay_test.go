package main

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Only a new row, or one that the queue has lost, is published. In particular, a row that waits for an
// operator after lost history is not (invariant O5).
func TestUpdateWithoutEffect(t *testing.T) {
	queued := &wire.RequestStatus{State: wire.RequestQueued}
	denied := &wire.RequestStatus{State: wire.RequestDenied, Code: wire.UnknownTask}
	doubtful := &wire.RequestStatus{State: wire.RequestDenied, Code: wire.UnknownTask, Advice: wire.AdviceAskOperator}
	for _, c := range []struct {
		status  string
		request *wire.RequestStatus
		want    string
	}{
		{"new", nil, "sending"},
		{"new", queued, "conflict"},
		{"new", denied, "conflict"},
		{"queued", nil, "sending"},
		{"queued", queued, "queued"},
		{"queued", denied, "denied"},
		{"queued", doubtful, "ask_operator"},
		{"denied", nil, "denied"},
		{"ask_operator", nil, "ask_operator"},
		{"ask_operator", queued, "ask_operator"},
		{"done", nil, "done"},
		{"done", doubtful, "done"},
	} {
		o := row{Status: c.status}
		if o.update(wire.Effect{}, c.request); o.Status != c.want {
			t.Errorf("status of a %s row with the request %+v = %s, want %s", c.status, c.request, o.Status, c.want)
		}
	}
}

func TestDescribeReportsWhatFollowedSuccess(t *testing.T) {
	failure := &wire.Completion{Outcome: events.OutcomeFailed, Reason: events.ReasonClassified}
	for want, e := range map[string]wire.Effect{
		"succeeded: classified": {Reason: events.ReasonClassified},
		"undone":                {Reason: events.ReasonClassified, Undone: true},
		"failed: classified":    {Reason: events.ReasonClassified, Completion: failure},
		"not_done: collected":   {Collected: true, Fate: wire.FateNotDone},
	} {
		e.Outcome = events.OutcomeSucceeded
		if got := describe(e); got != want {
			t.Errorf("reason = %q, want %q", got, want)
		}
	}
}
