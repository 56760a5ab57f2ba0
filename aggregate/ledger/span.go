package ledger

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
)

// Span attribute keys. No attribute contains a payload value, a resource or a secret.
const (
	AttributeEffect    = attribute.Key("effectd.effect_id")
	AttributeOperation = attribute.Key("effectd.operation")
	AttributeOutcome   = attribute.Key("effectd.outcome")
	AttributeReason    = attribute.Key("effectd.reason")
)

// StartSpan starts a span for an effect. The span belongs to the trace of the request that prepared
// the effect. If ctx contains a span from a different trace, such as the trace of an approver's
// request, the new span links to it. If the effect does not have a trace, no span is recorded.
func StartSpan(ctx context.Context, t trace.Tracer, name string, e *aggregate.Effect, began time.Time, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	caller := trace.SpanContextFromContext(ctx)
	effect := tracecontext.WithState(trace.ContextWithSpanContext(ctx, trace.SpanContext{}), e.Prepared.Traceparent, e.Prepared.Tracestate)
	origin := trace.SpanContextFromContext(effect)
	if !origin.IsValid() {
		return effect, trace.SpanFromContext(effect)
	}
	if caller.TraceID() == origin.TraceID() {
		effect = ctx
	} else if caller.IsValid() {
		options = append(options, trace.WithLinks(trace.Link{SpanContext: caller}))
	}
	effect, span := t.Start(effect, name, append(options, trace.WithTimestamp(began))...)
	if span.IsRecording() {
		span.SetAttributes(AttributeEffect.String(string(e.ID)), AttributeOperation.String(string(e.Operation())))
	}
	return effect, span
}

// Concludes sets the outcome and reason attributes of a span.
func Concludes(s trace.Span, o events.Outcome, why events.Reason) {
	if s.IsRecording() && o != events.OutcomeUnknown {
		s.SetAttributes(AttributeOutcome.String(string(o)))
	}
	if s.IsRecording() && why != "" {
		s.SetAttributes(AttributeReason.String(string(why)))
	}
}
