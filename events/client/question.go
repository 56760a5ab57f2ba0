package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

// How long one request waits, and how often it is sent.
const (
	// firstWait is short, so that the caller soon hears of an approval that is needed.
	firstWait   = 2 * time.Second
	longestWait = 20 * time.Second
	leastWait   = 50 * time.Millisecond // less is not asked for, once it is known how the step stands
	// grace is what an answer may take beyond the wait. A node that leaves a request to another
	// one does so within 5 s.
	grace = 5500 * time.Millisecond
	// margin is kept of the caller's time, so that the ledger's own answer arrives in it.
	margin = 500 * time.Millisecond
	// lastChance is how much of the caller's time a repetition needs, a quarter of it at most. A later
	// one would not be answered in time, and so turn "nothing was done" into "it may have been done".
	lastChance = 250 * time.Millisecond

	// maxInFlight is how many questions of a client the ledger gets at a time: it refuses a user who has
	// 1,024 requests in flight. The others take their turn.
	maxInFlight = 512

	firstPause   = 20 * time.Millisecond
	longestPause = time.Second

	// maxKeyRefusals is how often in a row a server that is connected to again may not know the user's key:
	// one that has just started learns of its users a moment later.
	maxKeyRefusals = 10
)

// question is about one step, and asked until it is answered (C3).
type question struct {
	client    *Client
	verb      wire.Verb
	run, step string
	body      func(timeoutMS int64) any // the request, but for its wait always the same
	once      bool                      // the first answer does, whatever it is
	patient   bool                      // an effect that waits for a person is waited for
	retry     bool                      // the request can create an attempt

	// attempt, if set, is read instead of sending body again.
	attempt     *wire.GetRequest
	served      bool         // an earlier request may have been served, and nothing has said so
	known       *wire.Effect // as the ledger last answered
	last        error        // why there is no answer yet
	keyRefusals int          // how often in a row the server did not know the user's key
}

// ask repeats the question until something answers it, or ctx ends.
func (q *question) ask(ctx context.Context) (Result, error) {
	wait, pause := firstWait, firstPause
	needed := min(lastChance, timeLeft(ctx)/4)
	for ctx.Err() == nil {
		e, err := q.request(ctx, wait)
		result, err := q.interpret(e, err)
		if result != nil || err != nil {
			return result, err
		}
		if q.last == nil && q.known == nil && q.attempt != nil {
			continue // read the later attempt without a pause
		}
		if q.last == nil { // the ledger has answered: it goes on
			wait, pause = min(2*wait, longestWait), firstPause
		}
		if q.known != nil && within(ctx, wait) < leastWait {
			return q.unanswered(ctx)
		}
		select {
		case <-ctx.Done():
			return q.unanswered(ctx)
		case <-time.After(pause/2 + rand.N(pause)):
			pause = min(2*pause, longestPause)
		}
		if q.known == nil && timeLeft(ctx) < needed {
			<-ctx.Done()
		}
	}
	return q.unanswered(ctx)
}

// errClosed: no request leaves a client after Close.
var errClosed = fmt.Errorf("%w: the client is closed", ErrUnreachable)

// request sends it once, and lets the ledger wait as long as the caller's time allows.
func (q *question) request(ctx context.Context, wait time.Duration) (*wire.Effect, error) {
	c := q.client
	select {
	case c.inFlight <- struct{}{}:
		defer func() { <-c.inFlight }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %d requests are under way already", ErrUnreachable, maxInFlight)
	}
	if c.link.IsClosed() {
		return nil, errClosed
	}
	wait = within(ctx, wait)
	verb, request := q.next(wait.Milliseconds())
	body, err := json.Marshal(request, json.Deterministic(true))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	ctx, cancel := context.WithTimeout(ctx, wait+grace)
	defer cancel()
	m, err := c.exchange(ctx, &call{subject: wire.APISubject(c.tenant, c.principal, verb), repeated: true}, body)
	if err != nil {
		return nil, err
	}
	e, err := replyIn[wire.Effect](string(verb), m)
	return &e, err
}

// next returns the request to send, in which the ledger waits for at most timeoutMS.
func (q *question) next(timeoutMS int64) (wire.Verb, any) {
	if q.attempt == nil {
		return q.verb, q.body(timeoutMS)
	}
	get := *q.attempt
	get.TimeoutMS = timeoutMS
	if !q.once {
		get.Wait = wire.WaitTerminal
	}
	return wire.EffectGet, &get
}

// interpret says what an answer, or its absence, means; nothing at all means to ask again.
func (q *question) interpret(e *wire.Effect, err error) (Result, error) {
	var refusal *wire.Error
	q.last = nil
	switch {
	case err == nil:
		return q.seen(e), nil
	case errors.As(err, &refusal):
		return q.refused(refusal), nil
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, fmt.Errorf("%s: %w: it is larger than the NATS server takes: %w", q.named(), ErrInvalid, err)
	}
	q.last = err
	// Why there is no connection now says nothing about a request that has left before.
	q.served = q.served || errors.Is(err, ErrNoAnswer) || !errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrDenied)
	switch {
	case errors.Is(err, ErrDenied), errors.Is(err, errClosed), errors.Is(err, nats.ErrConnectionClosed):
		return nil, q.failed(err)
	case !q.client.link.IsConnected() && errors.Is(q.client.link.LastError(), nats.ErrAuthorization):
		q.last = fmt.Errorf("%w: it does not know the user's key any more", ErrDenied)
		if q.keyRefusals++; q.keyRefusals == maxKeyRefusals {
			return nil, q.failed(q.last)
		}
		return nil, nil
	}
	q.keyRefusals = 0
	return nil, nil
}

// seen is the answer that an effect is; nil if it goes on.
func (q *question) seen(e *wire.Effect) Result {
	q.served = true
	if e.LatestAttempt != "" && e.LatestAttempt != e.EffectID { // C5
		q.known, q.attempt = nil, &wire.GetRequest{EffectID: e.LatestAttempt, MinPosition: e.Position.String()}
		return nil
	}
	if q.retry { // polling with the request would start the next attempt without any backoff
		q.attempt = &wire.GetRequest{EffectID: e.EffectID, MinPosition: e.Position.String()}
	}
	q.known = e
	switch r := resultOf(e).(type) {
	case Underway:
		if !q.once {
			return nil
		}
		return r
	case Waiting:
		if q.patient {
			return nil
		}
		return r
	default:
		return r
	}
}

// refused is the answer that a refusal is; nil if it says to ask again, or says nothing about a
// step that may have been served before.
func (q *question) refused(e *wire.Error) Result {
	if e.Code == wire.WaitTimeout {
		if e.Effect != nil {
			return q.seen(e.Effect)
		}
		return nil
	}
	switch {
	case e.Code == wire.CommitUnknown:
		q.served = true
	case e.Code == wire.LedgerUnavailable:
	case beforeLookup[e.Code] && q.served:
	default:
		return refused(e)
	}
	q.last = e
	return nil
}

// unanswered is what the end of ctx leaves: how the effect stood when the ledger last answered,
// or an error.
func (q *question) unanswered(ctx context.Context) (Result, error) {
	if q.known != nil {
		return resultOf(q.known), nil
	}
	if q.last == nil {
		q.last = ErrUnreachable
	}
	return nil, q.failed(fmt.Errorf("%w: %w", context.Cause(ctx), q.last))
}

// failed says what is to be concluded from the lack of an answer.
func (q *question) failed(err error) error {
	switch {
	case q.verb != wire.EffectSubmit && errors.Is(err, ErrDenied):
		return fmt.Errorf("%s: %w", q.named(), err)
	case q.verb != wire.EffectSubmit:
		return fmt.Errorf("%s: %w", q.named(), classed(ErrUnreachable, err))
	case q.served || errors.Is(err, ErrNoAnswer):
		return fmt.Errorf("%s: it may have been done: ask again with the same run and step, and never with others: %w", q.named(), classed(ErrNoAnswer, err))
	case errors.Is(err, ErrDenied):
		return fmt.Errorf("%s: this call has done nothing: %w", q.named(), err)
	}
	return fmt.Errorf("%s: this call has done nothing: ask again with the same run and step: %w", q.named(), classed(ErrUnreachable, err))
}

// classed puts an error into a class, if it is not there.
func classed(class, err error) error {
	if errors.Is(err, class) {
		return err
	}
	return fmt.Errorf("%w: %w", class, err)
}

// within is how long a request may wait so that its answer still finds the caller.
func within(ctx context.Context, wait time.Duration) time.Duration {
	left := timeLeft(ctx)
	return max(time.Millisecond, min(wait, left-min(margin, left/4)))
}

// timeLeft is the time until the caller's deadline; without one, the longest duration.
func timeLeft(ctx context.Context) time.Duration {
	end, bounded := ctx.Deadline()
	if !bounded {
		return math.MaxInt64
	}
	return time.Until(end) //nolint:forbidigo // the deadline is by the caller's clock
}
