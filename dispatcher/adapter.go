package dispatcher

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file defines what an adapter gets and returns. To add one:
//
//  1. Add a package next to httpcall that performs a single send and reports what can be proven about
//     its outcome. In the package's doc.go, explain why each conclusion is justified.
//  2. Add a file next to http.go that implements [Adapter]. The implementation builds the request from
//     the contract, and classifies the response using the contract's rules.
//  3. Add the new `kind` and its configuration keys to aggregate/operation/adapter.go.
//  4. Wire up the adapter in embedded/sender.go.
//  5. Add a table of the adapter's failure cases to docs/reference/adapters.md. Package prooftest runs
//     a test for each event in that table.

// A Send is an adapter's only input: the effect's immutable payload, idempotency key, context and
// binding. An adapter has no access to the caller's request or connection, or to the ledger's
// state.
type Send struct {
	EffectID       events.EffectID
	IdempotencyKey events.IdempotencyKey
	Binding        events.Binding
	Context        events.Context
	Payload        operation.Payload
	Contract       *operation.Contract
	// Claim is the claim's secret nonce, which an executor can use to check that the claim is still
	// valid. Claim is empty for a resubmission.
	Claim string
	// Secret returns the value of a declared secret at send time.
	Secret func(name string) (string, bool)

	isFromStandby bool
	// isClosed returns [operation.Input.IsClosed], which can change while the request is in flight. It may be nil.
	isClosed func() bool
}

// connectsAhead reports whether the adapter must reach the service before the effect is claimed.
func (s Send) connectsAhead() bool { return s.isFromStandby || s.Contract.WaitsIfUnreachable }

// A Shot is a rendered request that is ready to be sent. It is fired at most once.
type Shot interface {
	// Fire sends the request and returns a result that states only what has been proven. The
	// deadline includes a monotonic clock reading, and is checked immediately before the first byte
	// is sent. If ctx is canceled, Fire stops waiting for a response, but its result still reports
	// accurately whether anything may have been sent.
	//
	// The evidence may name one of the contract's rules only if the result is that rule's unchanged
	// verdict, as from [Judge], because `effectd verify` compares the two.
	Fire(ctx context.Context, deadline time.Time) aggregate.Result
}

// An Adapter performs effects of one kind, such as HTTP requests or file writes.
type Adapter interface {
	// Render builds the request without performing any I/O. An error means that the effect cannot
	// be sent with these secrets. Error messages never include payload or secret values.
	Render(s Send) (Shot, error)
}

// ErrShutdown is the cancellation cause when a shutdown interrupts a send.
var ErrShutdown = errors.New("dispatcher: shutdown")

// sentEffectID returns the effect ID that every attempt with this idempotency key sends to the service.
func (s Send) sentEffectID() events.EffectID {
	if r := s.Binding.Retry; r != nil {
		return r.SentEffectID()
	}
	return s.EffectID
}

// input returns the values that the contract's expressions can read.
func (s Send) input() operation.Input {
	return operation.Input{Payload: s.Payload, Precondition: s.Binding.Precondition, Resource: s.Binding.Resource,
		EffectID: s.sentEffectID(), IdempotencyKey: s.IdempotencyKey, Secret: s.Secret, IsClosed: s.isClosed != nil && s.isClosed()}
}
