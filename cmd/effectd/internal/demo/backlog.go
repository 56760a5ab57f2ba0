package demo

import (
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const backlogSize = 20

// finishBacklog shows that the node sends refused work again without its producer.
func (s *demoState) finishBacklog() error {
	s.beginChapter(fmt.Sprintf("The email service is overloaded. The producer submits %d receipts, and disconnects", backlogSize))
	steps, err := s.submitReceipts()
	if err != nil {
		return err
	}
	s.producer.Close()
	s.producer = nil
	select {
	case <-s.mailer.refused:
	case <-s.ctx.Done():
		return s.ctx.Err()
	case <-time.After(time.Minute):
		return errors.New("demo: no request has reached the email service")
	}
	s.printf("     the service responds with 429 Too Many Requests, and then recovers")
	s.mailer.resume()
	succeeded, retried := 0, 0
	for _, step := range steps {
		x, err := s.operator.Get(s.ctx, wire.GetRequest{RunID: demoRunID, CausalID: step, Wait: wire.WaitTerminal, TimeoutMS: waitTimeoutMS})
		if err != nil {
			return err
		}
		if x.Outcome == events.OutcomeSucceeded {
			succeeded++
		}
		if x.RetriedBy != "" {
			retried++
		}
	}
	emails, recipients := s.mailer.countDeliveries()
	return checkAll(
		expect(s, "the node retries the refused receipts, because a 429 proves that they were not sent", true, retried > 0),
		expect(s, fmt.Sprintf("the node finishes the backlog by itself: all %d receipts succeed", backlogSize), backlogSize, succeeded),
		expect(s, "the service delivered one receipt to each customer", [2]int{backlogSize, backlogSize}, [2]int{emails, recipients}),
	)
}

func (s *demoState) submitReceipts() (steps []events.CausalID, _ error) {
	for i := range backlogSize {
		run, step := demoRunID, events.CausalID(fmt.Sprint("receipt-", i+1))
		_, err := s.producer.Submit(s.ctx, wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: shopTask, Operation: "send_receipt",
			Payload:       events.CanonicalOf(map[string]any{"to": fmt.Sprint("customer-", i+1)}),
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}})
		if err != nil {
			return nil, err
		}
		steps = append(steps, step)
	}
	return steps, nil
}
