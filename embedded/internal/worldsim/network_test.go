package worldsim

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/internal/webhook"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A fault is something that goes wrong with a probability that depends on the seed.
type fault int

const (
	connectionRefused fault = iota
	requestLost
	requestDelayed
	requestDuplicated
	responseLost
	responseDelayed
	webhookLost
	webhookDelayed
	webhookDuplicated
	rateLimit
	decline
	serverError
	slowJob
	discount
	paymentReturned
	chargeDespiteError // breaks a promise
	surcharge          // breaks a promise
	slowNode
	humanError
	faultCount
)

func (w *world) strikes(f fault) bool { return !w.isCalm && w.chance(w.traits.faults[f]) }

var errNoResponse = errors.New("no response arrived")

// A connection carries one request and its response.
type connection struct {
	node     *node
	closedAt time.Time
}

// end returns the time at which the sender stopped waiting, or zero if it still waits.
func (c *connection) end() time.Time {
	if stopped := c.node.stoppedAt; c.closedAt.IsZero() || !stopped.IsZero() && stopped.Before(c.closedAt) {
		return stopped
	}
	return c.closedAt
}

// exchange sends a request from one of the node's goroutines, and waits for the response. The
// driver calls `depart` when the request leaves, and the function that it returns on each arrival.
func (n *node) exchange(name string, deadline time.Time, depart func(*connection) func() response) (operation.Response, error) {
	type reply struct {
		operation.Response
		err error
	}
	w, replies := n.w, make(chan reply, 1)
	n.gate.post(name, func() {
		patience := deadline.Sub(w.now())
		if patience <= 0 || w.site.isCutOff.Load() || w.strikes(connectionRefused) {
			replies <- reply{err: aggregate.NotSent("the connection was refused")}
			return
		}
		c := &connection{node: n}
		finish := func(r response, err error) {
			if c.closedAt.IsZero() {
				c.closedAt = w.now()
				n.unrecorded = append(n.unrecorded, r.fact)
				replies <- reply{r.Response, err}
			}
		}
		w.after(patience, func() { finish(response{}, errNoResponse) })
		arrive := depart(c)
		if w.strikes(requestLost) {
			w.tell("the request is lost")
			return
		}
		// The sender may stop waiting at any time, so a request takes less than the settling window.
		w.after(w.latency(requestDelayed, settlingWindow-time.Millisecond), func() {
			if r := w.balance(arrive); !r.isWithheld && !w.strikes(responseLost) {
				w.after(w.latency(responseDelayed, 4*time.Second), func() { finish(r, nil) })
			}
		})
	})
	select {
	case r := <-replies:
		return r.Response, r.err
	case <-n.gate.closed:
		return operation.Response{}, errNoResponse
	}
}

func (w *world) latency(delay fault, longest time.Duration) time.Duration {
	if w.strikes(delay) {
		return w.upTo(longest)
	}
	return w.upTo(40 * time.Millisecond)
}

// pay sends the request of an effect.
func (n *node) pay(id events.EffectID, key events.IdempotencyKey, isResubmission bool, deadline time.Time) (operation.Response, error) {
	w := n.w
	return n.exchange("pay"+string(id), deadline, func(c *connection) func() response {
		d := w.depart(w.byID[id], key, isResubmission)
		d.effect.sends = append(d.effect.sends, c)
		return func() response {
			switch {
			case d.effect.step.isCutOff && !w.isCalm, !w.canBook(c):
				w.tell("%v is lost", d)
				return response{isWithheld: true}
			case w.isBacklogged():
				return w.bookLate(d, c, deadline)
			}
			r := w.execute(d)
			// A proxy repeats the request. That is harmless only if the service has stored the key.
			if w.findReplayed(d) != nil && w.strikes(requestDuplicated) {
				return w.execute(d)
			}
			return r
		}
	})
}

// Render implements [dispatcher.Adapter].
func (n *node) Render(s dispatcher.Send) (dispatcher.Shot, error) { return shot{n, s}, nil }

type shot struct {
	n    *node
	send dispatcher.Send
}

func (s shot) Fire(_ context.Context, deadline time.Time) aggregate.Result {
	r, err := s.n.pay(s.send.EffectID, s.send.IdempotencyKey, false, deadline)
	evidence := events.Evidence{Source: "adapter", At: events.InstantOf(s.n.w.now()), Status: r.Status}
	switch {
	case errors.Is(err, errNoResponse):
		return aggregate.Result{Reason: events.ReasonTimeout, Evidence: evidence}
	case err != nil:
		return aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonNotSent, Evidence: evidence}
	}
	evidence.SHA256 = events.DigestBytes(r.Body)
	verdict, matched := s.send.Contract.Classify(r, operation.Input{Payload: s.send.Payload, IdempotencyKey: s.send.IdempotencyKey})
	return dispatcher.Judge(verdict, matched, evidence, events.ReasonClassified)
}

// Again sends a resubmission for the reconciler.
func (n *node) Again(_ context.Context, e *aggregate.Effect, _ operation.Payload, _ *operation.Contract, _ func(string) (string, bool), deadline time.Time) (operation.Response, error) {
	return n.pay(e.ID, e.Prepared.Binding.IdempotencyKey, true, deadline)
}

// Ask sends a query for the reconciler.
func (n *node) Ask(ctx context.Context, call operation.Call, deadline time.Time) (operation.Response, error) {
	_, key, _ := strings.Cut(call.URL, "key=")
	return n.exchange(fmt.Sprint("query", key, ctx.Value(callerKey{})), deadline, func(*connection) func() response {
		return func() response { return n.w.lookUpThroughCache(events.IdempotencyKey(key), call) }
	})
}

const webhookKey = "the service's signing key"

func (w *world) sendWebhook(f fact) {
	if w.strikes(webhookLost) {
		return
	}
	w.after(w.upTo(time.Second)+w.latency(webhookDelayed, 60*time.Second), func() { w.deliver(f, 1) })
	if w.strikes(webhookDuplicated) {
		w.after(w.upTo(60*time.Second), func() { w.deliver(f, 1) })
	}
}

// deliver posts a webhook to the node, and posts it again until the node accepts it.
func (w *world) deliver(f fact, attempt int) {
	if w.history != nil && w.history.isLost {
		w.after(redeliverAfter, func() { w.deliver(f, attempt) })
		return
	}
	mac := hmac.New(sha256.New, []byte(webhookKey))
	mac.Write(f.body)
	n, name := w.node, fmt.Sprint("webhook", w.nextMoment())
	r := must(http.NewRequestWithContext(context.WithValue(n.ctx, callerKey{}, name), http.MethodPost, webhook.Prefix+string(f.charge.effect.step.request.Operation), bytes.NewReader(f.body)))
	r.Header.Set("X-Signature", hex.EncodeToString(mac.Sum(nil)))
	isAccepted := false
	n.running.Go(func() {
		reply := httptest.NewRecorder()
		n.webhooks.ServeHTTP(reply, r)
		n.gate.post(name, func() {
			w.tell("the webhook that %s is %s gets %d %s", f.charge.ref, f.status, reply.Code, bytes.TrimSpace(reply.Body.Bytes()))
			isAccepted = reply.Code == http.StatusOK
			switch {
			case isAccepted && w.history != nil:
				w.noteDelivery(f, strings.Contains(reply.Body.String(), string(webhook.Unmatched)))
			case isAccepted:
				w.noteEvidence(f)
			case f.mayWaitForOutcome(w):
				f.hasWaited = true
			}
		})
	})
	w.after(redeliverAfter, func() {
		switch {
		case isAccepted:
		case attempt == maxDeliveries && f.hasWaited:
			// The service has given up on a failure that cannot be applied yet ("Replacements" in
			// specification section 5).
		case attempt == maxDeliveries:
			w.violate("X3", "the node refused a webhook about %v %d times, want it accepted", f.charge, attempt)
		default:
			w.count(webhookRedelivered)
			w.deliver(f, attempt+1)
		}
	})
}

// mayWaitForOutcome reports whether f is a failure or a return for the key of an unknown attempt.
func (f fact) mayWaitForOutcome(w *world) bool {
	isFailure := f.status != statusPending && f.status != statusPaid
	return isFailure && slices.ContainsFunc(w.effects, func(e *effect) bool { return e.key == f.charge.effect.key && w.isIn(wire.StateUnknown)(e) })
}

const (
	redeliverAfter = 10 * time.Second
	maxDeliveries  = 50
)
