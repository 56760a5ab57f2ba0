package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-json-experiment/json"
	jsonv1 "github.com/go-json-experiment/json/v1"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Errors that a job handler returns to report a definite outcome. Any other error leaves the effect
// unknown, regardless of the contract's rules.
var (
	// ErrNothingDone reports that the job had no effect and never will. The contract sees status 2.
	ErrNothingDone = errors.New("nothing was done")
	// ErrDeclined reports that the service declined the job, for example a rejected card. The
	// contract sees status 1 and the result returned with the error.
	ErrDeclined = errors.New("the service declined the job")
)

// Values of `response.status` that a contract's rules see for a job handled by [Client.Serve].
const (
	StatusDone        = 0
	StatusDeclined    = 1
	StatusNothingDone = 2
)

// A Job is one effect for an executor to perform once.
type Job struct {
	// Key is the effect's idempotency key. A service that receives the same key twice must return
	// the earlier outcome instead of acting again.
	Key string
	// Request is the ledger's full request, with the effect's id, payload, context and binding.
	Request wire.ExecRequest

	client *Client
}

// Payload unmarshals the job's payload like encoding/json. Any error matches [ErrNothingDone].
func (j Job) Payload(into any) error {
	if err := json.Unmarshal(j.Request.Payload, into, jsonv1.DefaultOptionsV1()); err != nil {
		return fmt.Errorf("%w: decode payload: %w", ErrNothingDone, err)
	}
	return nil
}

// Deadline returns the time at which the ledger stops waiting and the job's context expires.
func (j Job) Deadline() time.Time { return j.Request.Deadline.Time() }

// Authority checks whether the job is still authorized. See [Client.Authority].
func (j Job) Authority(ctx context.Context) (wire.Authority, error) {
	return j.client.Authority(ctx, j.Request)
}

// Serve runs an executor for an operation that uses the nats adapter. It is a higher-level form of
// [Client.Execute], and returns after ctx is done and all started jobs have finished. Jobs run
// concurrently, each until its deadline.
//
// The handler's result can be any value that encoding/json can marshal. The contract's rules see it
// as response.json.result. The handler returns [ErrNothingDone] if the job had no effect, and
// [ErrDeclined] if the service declined it. Any other error leaves the effect unknown.
func (c *Client) Serve(ctx context.Context, operation string, do func(context.Context, Job) (result any, err error)) error {
	return c.execute(ctx, events.OperationName(operation), func(ctx context.Context, r wire.ExecRequest) any {
		return runJob(r.EffectID, func() (any, error) { return do(ctx, Job{Key: string(r.IdempotencyKey), Request: r, client: c}) })
	})
}

// jobReply is a [wire.ExecReply] with an optional status. A reply without a status leaves the
// outcome unknown, regardless of the contract.
type jobReply struct {
	EffectID events.EffectID `json:"effect_id"`
	Status   *int            `json:"status,omitzero"`
	Result   events.Raw      `json:"result,omitzero"`
}

// runJob calls the handler and converts its result into a reply.
func runJob(id events.EffectID, do func() (any, error)) jobReply {
	result, err := do()
	reply := jobReply{EffectID: id}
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
	if result != nil {
		if reply.Result, err = marshalExact("result", result); err != nil {
			return reply // omit the status, because the result cannot be encoded
		}
	}
	reply.Status = &status
	return reply
}
