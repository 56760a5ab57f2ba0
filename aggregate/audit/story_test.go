package audit_test

import (
	"strconv"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// sampleLog is a test fixture that contains a log with every kind of event, along with the IDs of
// the effects in that log.
type sampleLog struct {
	*rehearsal.World
	early, sent, wired, denied, lost, byOperator, closed, open events.EffectID
}

const chargePayload = `{"account":"a","amount":100}`

func newSampleLog() *sampleLog { return newSampleLogWithEarlierEffects(0) }

// newSampleLogWithEarlierEffects is like [newSampleLog], but begins the log with n additional
// settled effects.
func newSampleLogWithEarlierEffects(n int) *sampleLog {
	s := &sampleLog{World: rehearsal.New()}
	for i := range n {
		id := s.Do(rehearsal.Submit(rehearsal.Producer, "note", `{"account":"a"}`, "before", events.CausalID(strconv.Itoa(i)))).EffectID
		s.Do(s.Claim(id))
		s.Do(s.Report(id, events.OutcomeSucceeded, nil))
	}
	do := func(c aggregate.Command) events.EffectID {
		d := s.Do(c)
		if d.Refusal != nil {
			panic(d.Refusal)
		}
		return d.EffectID
	}
	p, op, ap := rehearsal.Producer, rehearsal.Operator, rehearsal.Approver

	do(s.OpenTask(p, "child", "t", events.Amounts{"usd_cents": 1000, "wires": 5}, p))
	// A finished effect, which is collected after its task expires.
	brief := s.OpenTask(op, "brief", "", events.Amounts{"usd_cents": 500}, p)
	brief.ExpiresAt = rehearsal.Start.Add(time.Hour)
	do(brief)
	s.early = do(withTaskID("brief", rehearsal.Submit(p, "note", `{"account":"a"}`, "early", "1")))
	do(s.Claim(s.early))
	do(s.Report(s.early, events.OutcomeSucceeded, nil))
	do(aggregate.FinishRun{Caller: p, RunID: "early", Outcome: events.RunSucceeded})
	s.Tick(2 * time.Hour)
	do(aggregate.Collect{Limit: 10})

	s.sent = do(withChildTask(rehearsal.Submit(p, "charge", chargePayload, "run", "sent")))
	do(s.Claim(s.sent))
	do(s.Report(s.sent, events.OutcomeSucceeded, events.Amounts{"usd_cents": 150}))
	do(s.Report(s.sent, events.OutcomeFailed, events.Amounts{"usd_cents": 170}))
	s.wired = do(withChildTask(rehearsal.Prepare(p, "wire", chargePayload, "run", "wired")))
	do(s.Approve(ap, s.wired))
	do(s.Admit(p, s.wired))
	do(s.Claim(s.wired))
	do(s.Report(s.wired, events.OutcomeNoEffect, nil))
	s.denied = do(rehearsal.Prepare(p, "wire", chargePayload, "run", "denied"))
	do(s.Deny(ap, s.denied))
	s.lost = do(rehearsal.Submit(p, "charge", chargePayload, "run", "lost"))
	do(s.Claim(s.lost))
	do(s.Report(s.lost, events.OutcomeUnknown, nil))
	do(aggregate.Acknowledge{Caller: op, EffectID: s.lost, Reason: "accepted"})
	do(s.Start(op, s.lost, events.MethodQuery))
	do(s.End(s.lost, events.OutcomeSucceeded, false))
	s.byOperator = do(rehearsal.Submit(p, "charge", chargePayload, "run", "by-hand"))
	do(s.Claim(s.byOperator))
	do(s.Report(s.byOperator, events.OutcomeUnknown, nil))
	do(s.Settle(op, s.byOperator, events.OutcomeNoEffect))
	s.closed = do(withChildTask(rehearsal.Submit(p, "charge", chargePayload, "run", "closed")))
	do(aggregate.CloseTask{Caller: op, TaskID: "child", Reason: "enough"})
	do(aggregate.Sweep{Limit: 10, Recheck: true})
	s.open = do(rehearsal.Submit(p, "charge", chargePayload, "last", "open"))
	do(s.Claim(s.open))
	do(aggregate.CancelRun{Caller: p, RunID: "last", Reason: "stop"})
	do(aggregate.RegisterOperation{Contract: rehearsal.Charge(2)})
	do(aggregate.RetireOperation{Name: "charge", Version: 1})
	do(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
	return s
}

func withChildTask(c aggregate.Prepare) aggregate.Prepare {
	return withTaskID("child", c)
}

func withTaskID(id events.TaskID, c aggregate.Prepare) aggregate.Prepare {
	r := c.Request
	r.TaskID = id
	moved := rehearsal.PrepareAs(c.Caller, r)
	moved.Admit = c.Admit
	return moved
}
