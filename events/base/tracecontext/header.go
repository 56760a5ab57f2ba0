package tracecontext

import (
	"context"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/trace"
)

// StateHeader is the name of the header that carries vendor-specific trace data. It accompanies the
// traceparent header (see [Header]).
const StateHeader = "tracestate"

// maxStateBytes is the maximum size of a tracestate. W3C Trace Context recommends propagating at
// least this many bytes.
const maxStateBytes = 512

// Value returns the value of a NATS message header, matching its name case-insensitively. It joins
// multiple values with commas.
func Value(header map[string][]string, name string) string {
	var keys, values []string
	for key := range header {
		if strings.EqualFold(key, name) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for _, key := range keys {
		values = append(values, header[key]...)
	}
	return strings.Join(slices.Compact(values), ",")
}

// Extract returns a copy of ctx that carries the trace context from a NATS message's headers. If
// the headers do not contain a trace context, it returns ctx unchanged.
func Extract(ctx context.Context, header map[string][]string) context.Context {
	if len(header) == 0 {
		return ctx
	}
	return WithState(ctx, Value(header, Header), Value(header, StateHeader))
}

// WithState is like [With], but also adds a tracestate. An invalid tracestate is ignored, and one
// that is too long is shortened by dropping list members from the end.
func WithState(ctx context.Context, parent, state string) context.Context {
	if len(state) > maxStateBytes {
		state = state[:max(0, strings.LastIndexByte(state[:maxStateBytes+1], ','))]
	}
	if state == "" || !Valid(parent) {
		return With(ctx, parent)
	}
	parsed, _ := trace.ParseTraceState(state) // an invalid tracestate parses as empty
	return trace.ContextWithRemoteSpanContext(ctx, trace.SpanContextFromContext(With(ctx, parent)).WithTraceState(parsed))
}

// StateOf returns the tracestate of the span in ctx, or "".
func StateOf(ctx context.Context) string {
	return trace.SpanContextFromContext(ctx).TraceState().String()
}

// Headers returns the headers that propagate the trace context in ctx, or nil if there is no trace
// context.
func Headers(ctx context.Context) map[string][]string {
	parent := Of(ctx)
	if parent == "" {
		return nil
	}
	header := map[string][]string{Header: {parent}}
	if state := StateOf(ctx); state != "" {
		header[StateHeader] = []string{state}
	}
	return header
}
