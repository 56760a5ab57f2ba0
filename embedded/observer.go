package embedded

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
)

// newDecisionObserver returns the observer that records metrics and spans for the local writer.
func newDecisionObserver(opts site.Options, m *monitor.Monitor) leadership.Observer {
	spans := &decisionTracer{tracer(opts)}
	observe := func(ctx context.Context, began time.Time, c aggregate.Command, o ledger.Outcome) {
		if !opts.NoMetrics && isAdmission(c) {
			m.Admitted(time.Since(began))
		}
		for i := range o.Events {
			if ev := &o.Events[i]; ev.Type == events.TypePrepared {
				m.Refusals.Accepted(ev.Operation)
			}
		}
		m.Tasks.Decided(o.State, c, &o.Decision, o.At)
		if opts.Traces == nil {
			return
		}
		if request, ok := c.(aggregate.Prepare); ok && request.Queued != 0 { // each request of a batch has its own trace
			ctx = tracecontext.WithState(ctx, request.Traceparent, request.Tracestate)
		}
		spans.record(ctx, began, o)
	}
	return func(ctx context.Context, began time.Time, c aggregate.Command, o ledger.Outcome) {
		o.EachDecision(c, func(c aggregate.Command, o ledger.Outcome) { observe(ctx, began, c, o) })
	}
}

// isAdmission reports whether c requests the admission of an effect.
func isAdmission(c aggregate.Command) bool {
	switch c := c.(type) {
	case aggregate.Prepare:
		return c.Admit
	case aggregate.Admit:
		return true
	default:
		return false
	}
}

// A decisionTracer creates spans for this node's decisions about effects. It creates each span
// after the decision is in the log.
type decisionTracer struct{ trace.Tracer }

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

// tracer returns the tracer for the node's spans.
func tracer(o site.Options) trace.Tracer {
	if o.Traces == nil {
		return noop.Tracer{}
	}
	return o.Traces.Tracer("github.com/effectd/effectd", trace.WithInstrumentationVersion(site.Version))
}
