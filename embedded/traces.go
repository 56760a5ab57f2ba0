package embedded

import (
	"context"
	"time"

	"github.com/go-json-experiment/json"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tracecontext"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// trace has a command be a span of the trace that its sender names. The log keeps that of an effect,
// so that whatever becomes of it, on any node and at any time, belongs to the same trace.
func (q *requests) trace(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		parent := tracecontext.Value(r.Header, tracecontext.Header)
		if parent != "" && q.ledger.State().Format() < 2 && (r.Verb == wire.EffectSubmit || r.Verb == wire.EffectPrepare) {
			q.note(r, parent)
		}
		ctx, span := q.tracer.Start(tracecontext.Extract(ctx, r.Header), string(r.Verb), trace.WithSpanKind(trace.SpanKindServer))
		defer span.End()
		reply, refusal := next(ctx, r)
		if span.IsRecording() {
			answered(span, reply, refusal)
		}
		return reply, refusal
	}
}

// note has the events of an effect carry its trace in the feed, where the log does not hold it.
func (q *requests) note(r endpoint.Request, parent string) {
	var asked struct {
		RunID    events.RunID    `json:"run_id"`
		CausalID events.CausalID `json:"causal_id"`
	}
	if json.Unmarshal(r.Body, &asked) == nil && len(asked.RunID) <= events.MaxID && len(asked.CausalID) <= events.MaxID {
		q.traces.Note(r.Tenant, asked.RunID, asked.CausalID, parent)
	}
}

// answered has the span of a request say how that was answered.
func answered(span trace.Span, reply any, refusal *wire.Error) {
	e, _ := reply.(*wire.Effect)
	if refusal != nil {
		e = refusal.Effect
		span.SetAttributes(attribute.String("error.type", string(refusal.Code)))
		if refusal.Code.Status() >= 500 {
			span.SetStatus(codes.Error, string(refusal.Code))
		}
	}
	if e != nil {
		span.SetAttributes(ledger.AttributeEffect.String(string(e.EffectID)), ledger.AttributeOperation.String(string(e.Operation)))
	}
}

// decisions makes spans of what this node decides about effects. When one is made, its record is in
// the log.
type decisions struct{ trace.Tracer }

func decisionsFor(o Options) *decisions {
	if o.Traces == nil {
		return nil
	}
	return &decisions{o.tracer()}
}

// of makes the spans of a command that was given to the writer at a time.
func (d *decisions) of(ctx context.Context, began time.Time, o ledger.Outcome) {
	for i := range o.Events {
		ev := &o.Events[i]
		e := o.State.Effect(ev.EffectID)
		if e == nil {
			continue
		}
		switch data := ev.Data.(type) {
		case events.Permitted:
			if e.CreatedAt < ev.Time { // somebody had to look at it
				d.span(ctx, "permit", e, e.CreatedAt.Time(), "", "")
			}
		case events.Refused:
			d.span(ctx, "refuse", e, began, "", data.Reason)
		case events.Admitted:
			d.span(ctx, "admit", e, began, "", "")
		case events.Settled:
			d.span(ctx, "settle", e, began, data.Outcome, data.Reason)
		case events.Unknown:
			d.span(ctx, "unknown", e, began, events.OutcomeUnknown, data.Reason)
		case events.Completed:
			d.span(ctx, "complete", e, began, data.Outcome, data.Reason)
		default: // claims and attempts have spans of their own
		}
	}
}

func (d *decisions) span(ctx context.Context, name string, e *aggregate.Effect, began time.Time, o events.Outcome, why events.Reason) {
	_, span := ledger.StartSpan(ctx, d, name, e, began)
	ledger.Concludes(span, o, why)
	span.End()
}

// traceOf returns the traceparent of the request for an effect, or "" if the log does not have it.
func (n *Node) traceOf(id events.EffectID) string {
	if e := n.ledger.State().Effect(id); e != nil {
		return e.Prepared.Traceparent
	}
	return ""
}
