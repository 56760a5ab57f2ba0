package demo

import (
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The lost request has two chapters, so that the node's delays pass while another chapter runs.

// loseRequest submits a refund whose request the service loses.
func (s *demoState) loseRequest() error {
	s.beginChapter("Dave gets 3.00 back, from a service that does not detect duplicates. The request is lost")
	s.refund = order{task: shopTask, step: "refund-1", account: "dave", amount: 300}
	request := s.refund.newSubmitRequest()
	request.Operation = "refund"
	x, err := s.producer.Submit(s.ctx, request)
	if err != nil {
		return err
	}
	s.refund.effect = x
	return checkClaim(s, "the refund is unknown, because a lost request looks like a lost response", wire.StateUnknown, x.State)
}

// finishLostRequest shows that the node has proven the refund absent, and has made another attempt.
func (s *demoState) finishLostRequest() error {
	s.beginChapter("Meanwhile, the node has waited for the refund's settling window, and has queried the service")
	last, err := s.awaitRefund()
	if err != nil {
		return err
	}
	first, err := s.operator.Get(s.ctx, wire.GetRequest{EffectID: s.refund.effect.EffectID, MinPosition: last.Position.String()})
	if err != nil {
		return err
	}
	if err := s.printTimeline(first.EffectID); err != nil {
		return err
	}
	requests, refunds := s.refunder.countRefunds()
	return checkAll(
		expect(s, "the service has no such refund, which proves that the request had no effect", events.OutcomeNoEffect, first.Outcome),
		expect(s, "the node makes a second attempt without a person, and it succeeds", "settled: succeeded, by "+string(events.SystemActor),
			words.State(&last)+", by "+string(last.RetriedBy)),
		expect(s, "the service lost one request, and paid Dave once", [2]int{2, 1}, [2]int{requests, refunds}),
	)
}

// awaitRefund returns the refund's latest attempt, once it is settled or the wait has timed out. It
// polls, because a waiting request returns as soon as an effect is unknown.
func (s *demoState) awaitRefund() (wire.Effect, error) {
	deadline := s.Now().Add(time.Duration(waitTimeoutMS) * time.Millisecond)
	for {
		x, err := s.operator.Get(s.ctx, wire.GetRequest{RunID: demoRunID, CausalID: s.refund.step, Wait: wire.WaitTerminal, TimeoutMS: waitTimeoutMS})
		if err != nil || x.State != wire.StateUnknown || s.Now().After(deadline) {
			return x, err
		}
		time.Sleep(20 * time.Millisecond)
	}
}
