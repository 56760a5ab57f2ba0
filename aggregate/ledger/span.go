package ledger

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tracecontext"
)

// Attributes of spans. None holds a payload value, a resource or a secret.
const (
	AttributeEffect    = attribute.Key("effectd.effect_id")
	AttributeOperation = attribute.Key("effectd.operation")
	AttributeOutcome   = attribute.Key("effectd.outcome")
	AttributeReason    = attribute.Key("effectd.reason")
)

// StartSpan begins a span about an effect, as a part of the trace in which that was asked for. The
// span in which ctx stands may be of another trace, as that of an approver: it is linked. An
// effect without a trace has no spans.
func StartSpan(ctx context.Context, t trace.Tracer, name string, e *aggregate.Effect, began time.Time, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	caller := trace.SpanContextFromContext(ctx)
	effect := tracecontext.WithState(trace.ContextWithSpanContext(ctx, trace.SpanContext{}), e.Prepared.Traceparent, e.Prepared.Tracestate)
	asked := trace.SpanContextFromContext(effect)
	if !asked.IsValid() {
		return effect, trace.SpanFromContext(effect)
	}
	if caller.TraceID() == asked.TraceID() {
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

// Concludes has a span say what is proven of an effect, and why it ended so.
func Concludes(s trace.Span, o events.Outcome, why events.Reason) {
	if s.IsRecording() && o != events.OutcomeUnknown {
		s.SetAttributes(AttributeOutcome.String(string(o)))
	}
	if s.IsRecording() && why != "" {
		s.SetAttributes(AttributeReason.String(string(why)))
	}
}
