package client

import (
	"context"
	"sync/atomic"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A onceScope describes a call of [Once] to the code that runs inside it.
type onceScope struct {
	parent         *onceScope
	request        *wire.BeginRequest
	idempotencyKey events.IdempotencyKey
	nested         atomic.Int64 // nested calls, at any depth, that are running or may have acted
	unfinished     atomic.Int64 // nested calls that are running, or were abandoned
	sends          sendWatch
	hasEnded       atomic.Bool // the context can outlive the function
}

type onceScopeKey struct{}

// IdempotencyKey returns the key to pass to the service, given the context that [Once] has passed to
// its function or its check. It returns "" for any other context.
func IdempotencyKey(ctx context.Context) string {
	if s := scopeOf(ctx); s != nil {
		return string(s.idempotencyKey)
	}
	return ""
}

func newScope(ctx context.Context, o *onceCall) *onceScope {
	return &onceScope{parent: scopeOf(ctx), request: &o.request, idempotencyKey: o.effect.IdempotencyKey}
}

// scopeOf returns the innermost scope of ctx, or nil.
func scopeOf(ctx context.Context) *onceScope {
	s, _ := ctx.Value(onceScopeKey{}).(*onceScope)
	return s
}

func (s *onceScope) attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, onceScopeKey{}, s)
}

// isInside reports whether s or a parent is a running call with the operation and key of r.
func (s *onceScope) isInside(r *wire.BeginRequest) bool {
	for ; s != nil; s = s.parent {
		if s.request.Operation == r.Operation && s.request.Key == r.Key && !s.hasEnded.Load() {
			return true
		}
	}
	return false
}

func (s *onceScope) countInParents(nested, unfinished int64) {
	for p := s.parent; p != nil; p = p.parent {
		p.nested.Add(nested)
		p.unfinished.Add(unfinished)
	}
}
