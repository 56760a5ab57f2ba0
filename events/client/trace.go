package client

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/base/tracecontext"
)

// traceKey is the context key for a traceparent.
type traceKey struct{}

// WithTrace returns a context that attaches the given W3C Trace Context traceparent to requests.
// The traceparent also appears on the resulting events in the feed.
func WithTrace(ctx context.Context, traceparent string) context.Context {
	return context.WithValue(ctx, traceKey{}, traceparent)
}

// traceHeaders returns the trace headers to send with a request. It uses the traceparent that was
// set with [WithTrace], and otherwise falls back to the OpenTelemetry span in ctx, if there is one.
func traceHeaders(ctx context.Context) nats.Header {
	parent, given := ctx.Value(traceKey{}).(string)
	if !given {
		return tracecontext.Headers(ctx)
	}
	if parent == "" {
		return nil
	}
	return nats.Header{tracecontext.Header: {parent}}
}
