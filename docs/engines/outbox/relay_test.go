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

func TestNumbersAreNeverRounded(t *testing.T) {
	for number, want := range map[string]bool{
		"19.99": true, "19.990000000000000000000": true, "0.30000000000000004": true, "-0.0": true, "9007199254740991": true,
		`"0.1234567890123456789"`: true, "0.1234567890123456789": false, "4200.0000000000000001": false,
		"90071992547409.993": false, "1e-400": false, "1e400": false,
	} {
		if refusal := checkNumbers([]byte(`{"payload": {"a": [1, ` + number + `]}}`)); (refusal == nil) != want {
			t.Errorf("refusal of %s = %v, want accepted = %v", number, refusal, want)
		}
	}
}
