package embedded

import (
	"context"
	"time"

	"github.com/go-json-experiment/json"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// withTracing is middleware that runs each command in a span that belongs to the caller's trace.
// Because the log records each effect's trace context, all later spans for the effect join the same
// trace, no matter when or on which node they are created.
func (rs *requestServer) withTracing(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		parent := tracecontext.Value(r.Header, tracecontext.Header)
		if parent != "" && rs.ledger.State().Format() < 2 && (r.Verb == wire.EffectSubmit || r.Verb == wire.EffectPrepare) {
			rs.recordTraceparent(r, parent)
		}
		ctx, span := rs.tracer.Start(tracecontext.Extract(ctx, r.Header), string(r.Verb), trace.WithSpanKind(trace.SpanKindServer))
		defer span.End()
		reply, refusal := next(ctx, r)
		if span.IsRecording() {
			annotateSpan(span, reply, refusal)
		}
		return reply, refusal
	}
}

// recordTraceparent passes an effect's trace context to the feed, because a format 1 log does not
// store trace contexts.
func (rs *requestServer) recordTraceparent(r endpoint.Request, parent string) {
	var asked struct {
		RunID    events.RunID    `json:"run_id"`
		CausalID events.CausalID `json:"causal_id"`
	}
	if json.Unmarshal(r.Body, &asked) == nil && len(asked.RunID) <= events.MaxID && len(asked.CausalID) <= events.MaxID {
		rs.traces.Note(r.Tenant, asked.RunID, asked.CausalID, parent)
	}
}

// annotateSpan records the outcome of a request on its span.
func annotateSpan(span trace.Span, reply any, refusal *wire.Error) {
	e, _ := reply.(*wire.Effect)
	if refusal != nil {
		e = refusal.Effect
		span.SetAttributes(attribute.String("error.type", string(refusal.Code)))
		if refusal.Code.Status() >= 500 && refusal.Code != wire.Paused {
			span.SetStatus(codes.Error, string(refusal.Code))
		}
	}
	if e != nil {
		span.SetAttributes(ledger.AttributeEffect.String(string(e.EffectID)), ledger.AttributeOperation.String(string(e.Operation)))
	}
}

// A decisionTracer creates spans for this node's decisions about effects. It creates each span
// after the decision is in the log.
type decisionTracer struct{ trace.Tracer }

func newDecisionTracer(o site.Options) *decisionTracer {
	if o.Traces == nil {
		return nil
	}
	return &decisionTracer{tracer(o)}
}

// record creates the spans for a command that was submitted to the writer at the given time.
func (d *decisionTracer) record(ctx context.Context, began time.Time, o ledger.Outcome) {
	for i := range o.Events {
		ev := &o.Events[i]
		e := o.State.Effect(ev.EffectID)
		if e == nil {
			continue
		}
		switch data := ev.Data.(type) {
		case events.Permitted:
			if e.CreatedAt < ev.Time { // the effect waited for an approver
				d.emitSpan(ctx, "permit", e, e.CreatedAt.Time(), "", "")
			}
		case events.Refused:
			d.emitSpan(ctx, "refuse", e, began, "", data.Reason)
		case events.Admitted:
			d.emitSpan(ctx, "admit", e, began, "", "")
		case events.Settled:
			d.emitSpan(ctx, "settle", e, began, data.Outcome, data.Reason)
		case events.Unknown:
			d.emitSpan(ctx, "unknown", e, began, events.OutcomeUnknown, data.Reason)
		case events.Completed:
			d.emitSpan(ctx, "complete", e, began, data.Outcome, data.Reason)
		default: // the spans for claims and attempts are created elsewhere
		}
	}
}

func (d *decisionTracer) emitSpan(ctx context.Context, name string, e *aggregate.Effect, began time.Time, o events.Outcome, why events.Reason) {
	_, span := ledger.StartSpan(ctx, d, name, e, began)
	ledger.Concludes(span, o, why)
	span.End()
}

// effectTraceparent returns the traceparent of the request that created an effect, or "" if none
// was recorded in the log.
func (n *Node) effectTraceparent(id events.EffectID) string {
	if e := n.ledger.State().Effect(id); e != nil {
		return e.Prepared.Traceparent
	}
	return ""
}

// tracer returns the tracer for the node's spans.
func tracer(o site.Options) trace.Tracer {
	if o.Traces == nil {
		return noop.Tracer{}
	}
	return o.Traces.Tracer("github.com/effectd/effectd", trace.WithInstrumentationVersion(site.Version))
}
