package mcpserver

import (
	"testing"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func TestQueuedRequestIsNotReportedAsUnsent(t *testing.T) {
	r := convertClientResult("s", client.Underway{Effect: wire.Effect{State: wire.State(wire.RequestQueued)}}, nil)
	if r.Advice != wire.AdviceWait || r.failed || r.State != "" {
		t.Errorf("result = %+v, want the advice to wait, without an error or an effect's state", r)
	}
}

func TestDoubtfulDenialIsNotReportedAsUnsent(t *testing.T) {
	denial := &wire.RequestStatus{State: wire.RequestDenied, Code: wire.UnknownTask, Advice: wire.AdviceAskOperator}
	r := convertClientResult("s", client.Refused{Code: wire.UnknownEffect, Request: denial}, nil)
	if r.Advice != wire.AdviceAskOperator || r.failed || r.Code != "" {
		t.Errorf("result = %+v, want the advice to ask an operator, without an error", r)
	}
}
