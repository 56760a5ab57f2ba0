// Package tracecontext propagates W3C Trace Context between message headers and Go contexts. The
// traceparent header identifies a trace and the sender's span within that trace. The package copies
// only the trace context from a message, and ignores header values that it cannot parse.
package tracecontext

import (
	"context"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Header is the NATS and HTTP header that identifies the sender's span.
const Header = "traceparent"

// With returns a copy of ctx that carries the span identified by parent, which is a W3C traceparent
// value. If parent is invalid, With returns ctx unchanged.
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
