package client

import (
	"context"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A job handler returns one of these errors to report a definite outcome. If it returns any other
// error, the effect becomes `unknown`, regardless of the rules in the operation's contract.
var (
	// ErrNothingDone reports that the job had no effect and never will. The contract's outcome
	// rules see a `response.status` of 2 ([StatusNothingDone]).
	ErrNothingDone = errors.New("nothing was done")
	// ErrDeclined reports that the service declined the job, for example because a card was
	// rejected. The contract's outcome rules see a `response.status` of 1 ([StatusDeclined]), along
	// with any result that the handler returned with the error.
	ErrDeclined = errors.New("the service declined the job")
)

// These are the status codes that [Client.Serve] reports for a job. A contract's outcome rules can
// read the code from `response.status`.
const (
	StatusDone        = 0
	StatusDeclined    = 1
	StatusNothingDone = 2
)

// A Job is a request for an executor to perform one effect. The executor must not perform it more
// than once.
type Job struct {
	// Key is the effect's idempotency key. A service that receives the same key twice must return
	// the earlier outcome instead of acting again.
	Key string
	// Request is the full request from the ledger, including the effect's ID, payload, context and
	// binding.
	Request wire.ExecRequest

	client *Client
}

// Payload decodes the job's JSON payload into the given value, following the rules of
// encoding/json. If decoding fails, the error wraps [ErrNothingDone].
func (j Job) Payload(into any) error {
	if err := json.Unmarshal(j.Request.Payload, into, jsonv1.DefaultOptionsV1()); err != nil {
		return payloadError{fmt.Errorf("%w: decode payload: %w", ErrNothingDone, err)}
	}
	return nil
}

// Deadline returns the time at which the effect becomes unknown and the job's context expires.
func (j Job) Deadline() time.Time { return j.Request.Deadline.Time() }

// Authority checks whether the job is still authorized. See [Client.Authority].
func (j Job) Authority(ctx context.Context) (wire.Authority, error) {
	a, err := j.client.Authority(ctx, j.Request)
	if findDoubt(err, false, new(sendWatch)) != "" {
		err = authorityError{err}
	}
	return a, err
}

// These failures of [Job.Authority] and [Job.Payload] cast no doubt on [ErrNothingDone].
type (
	authorityError struct{ error }
	payloadError   struct{ error }
)

func (e authorityError) Unwrap() error { return e.error }
func (e payloadError) Unwrap() error   { return e.error }

// Serve runs an executor for an operation that uses the nats adapter. It is a higher-level form of
// [Client.Execute], and returns after ctx is done and all started jobs have finished. Jobs run
// concurrently, each until its deadline.
//
// The handler's result can be any value that encoding/json can marshal. The contract's rules see it
// as response.json.result. The handler returns [ErrNothingDone] if the job had no effect, and
// [ErrDeclined] if the service declined it. Any other error leaves the effect unknown. The node
// stores an error's text as the effect's response, outside the log.
//
// As in [Once], those two errors also leave it unknown if their causes, or the requests that were made
// with the job's context, show that the service may have acted. So does a nil error with an HTTP
// response that is not 2xx.
func (c *Client) Serve(ctx context.Context, operation string, do func(context.Context, Job) (result any, err error)) error {
	return c.execute(ctx, events.OperationName(operation), func(ctx context.Context, r wire.ExecRequest) any {
		return runJob(ctx, Job{Key: string(r.IdempotencyKey), Request: r, client: c}, do)
	})
}

// jobReply is like [wire.ExecReply], except that the status is optional. If the status is omitted,
// the effect becomes `unknown`, regardless of the rules in the operation's contract.
type jobReply struct {
	EffectID events.EffectID `json:"effect_id"`
	Status   *int            `json:"status,omitzero"`
	Result   events.Raw      `json:"result,omitzero"`
	Error    string          `json:"error,omitzero"`
}

// maxJobError limits an error's text in bytes, so that the text never costs the reply its outcome.
const maxJobError = 8 << 10

// newJobReply returns a reply without a status. err may be nil.
func newJobReply(id events.EffectID, err error) jobReply {
	if err == nil {
		return jobReply{EffectID: id}
	}
	text := err.Error()
	return jobReply{EffectID: id, Error: strings.ToValidUTF8(text[:min(len(text), maxJobError)], "\uFFFD")}
}

// runJob calls the handler and converts its result into a reply.
func runJob(ctx context.Context, job Job, do func(context.Context, Job) (any, error)) jobReply {
	scope := &onceScope{request: &wire.BeginRequest{}}
	result, err := do(scope.sends.attach(scope.attach(ctx)), job)
	id := job.Request.EffectID
	reply := newJobReply(id, err)
	var status int
	switch {
	case err == nil:
		status = StatusDone
	case errors.Is(err, ErrNothingDone):
		status = StatusNothingDone
	case errors.Is(err, ErrDeclined):
		status = StatusDeclined
	default:
		return reply
	}
	if err != nil {
		if objection := findObjection(scope, findJobDoubt(err, status == StatusDeclined, &scope.sends)); objection != "" {
			return newJobReply(id, fmt.Errorf("%w (the outcome is unknown, because %s)", err, objection))
		}
	}
	if failure := findFailedResponse(result); failure != nil && (err == nil || !isRejection(failure.StatusCode, status == StatusDeclined)) {
		return newJobReply(id, errors.Join(err, fmt.Errorf("the outcome is unknown, because the job returned %w", failure)))
	}
	if result != nil {
		encoded, invalid := marshalExact("result", result)
		if invalid != nil {
			return newJobReply(id, errors.Join(invalid, err))
		}
		reply.Result = encoded
	}
	reply.Status = &status
	return reply
}

// findJobDoubt is [findDoubt] for a claim that [errors.Is] has found, perhaps in only one of several errors.
func findJobDoubt(err error, isDecline bool, sends *sendWatch) string {
	for _, cause := range flatten(err) {
		hasClaim := errors.Is(cause, ErrNothingDone) || errors.Is(cause, ErrDeclined)
		if hasClaim && len(causesOf(cause)) > 1 && !claimsNothingDone(cause) {
			return "a joined error that proves nothing"
		}
	}
	return findDoubt(err, isDecline, sends)
}
