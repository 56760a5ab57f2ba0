package client

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/tracecontext"
)

// traced is the key of a trace in a context.
type traced struct{}

// WithTrace has the requests of a context carry the trace that they belong to: a traceparent of W3C Trace
// Context. The events of what they ask for carry it in the feed.
func WithTrace(ctx context.Context, traceparent string) context.Context {
	return context.WithValue(ctx, traced{}, traceparent)
}

// headersOf are the headers of a request. Without [WithTrace] it belongs to the span of the context, if
// OpenTelemetry has one there.
func headersOf(ctx context.Context) nats.Header {
	parent, given := ctx.Value(traced{}).(string)
	if !given {
		return tracecontext.Headers(ctx)
	}
	if parent == "" {
		return nil
	}
	return nats.Header{tracecontext.Header: {parent}}
}
