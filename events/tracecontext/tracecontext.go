// Package tracecontext propagates W3C Trace Context between messages and Go contexts. A traceparent
// identifies a trace and the sender's span. The package copies no other part of a message, and
// drops values that it cannot parse.
package tracecontext

import (
	"context"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Header is the NATS and HTTP header that identifies the sender's span.
const Header = "traceparent"

// With returns a context with the span that a traceparent identifies. If the traceparent is
// invalid, it returns ctx unchanged.
func With(ctx context.Context, parent string) context.Context {
	if parent == "" {
		return ctx
	}
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{Header: parent})
}

// Of returns the traceparent of the span in ctx, or "" if there is none.
func Of(ctx context.Context) string {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ""
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier[Header]
}

// Valid reports whether parent is a valid traceparent.
func Valid(parent string) bool { return Of(With(context.Background(), parent)) != "" }
