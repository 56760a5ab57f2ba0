package monitor

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/internal/webhook"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var unknownReasons = []events.Reason{events.ReasonResponseLost, events.ReasonTimeout, events.ReasonAdapterError,
	events.ReasonDispatcherLost, events.ReasonUnclassified, events.ReasonShutdown, events.ReasonHistoryMissing}

// These are the label values for settled effects. The reasons in `provenReasons` can occur with any
// outcome, whereas those in `unsentReasons` occur only with `no_effect`.
var (
	outcomes      = []events.Outcome{events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect}
	provenReasons = []events.Reason{events.ReasonClassified, events.ReasonReconciled, events.ReasonOperatorEstablished}
	unsentReasons = []events.Reason{events.ReasonNotSent, events.ReasonUnsendable, events.ReasonExpired, events.ReasonWithdrawn,
		events.ReasonRevoked, events.ReasonTaskClosed, events.ReasonRunCancelled, events.ReasonOperationRetired, events.ReasonCredentialChanged,
		events.ReasonLimitExceeded}
)

// initCounters initializes every operation's counters to zero. Prometheus cannot compute a rate
// from the first sample of a series, so it would miss the first event if a series started at 1.
func (m *Monitor) initCounters(s *aggregate.State) {
	for code := range wire.Codes() {
		m.refused.WithLabelValues(string(code))
	}
	for _, o := range s.Operations() {
		name := string(o.Contract.Name)
		m.send.WithLabelValues(name)
		if o.Contract.Unique != nil {
			m.duplicates.WithLabelValues(name, "refused")
			m.duplicates.WithLabelValues(name, "approved")
			m.settled.WithLabelValues(name, string(events.OutcomeNoEffect), string(events.ReasonDuplicate))
			m.settled.WithLabelValues(name, string(events.OutcomeNoEffect), string(events.ReasonKeyOutdated))
		}
		if o.Contract.ReliesOnReferences() {
			m.settled.WithLabelValues(name, string(events.OutcomeNoEffect), string(events.ReasonConditionUnmet))
		}
		if o.Contract.Kind == operation.KindCaller {
			m.unknown.WithLabelValues(name, string(events.ReasonReported))
			for _, outcome := range outcomes {
				m.settled.WithLabelValues(name, string(outcome), string(events.ReasonReported))
			}
		}
		if o.Contract.HasReturnRule() {
			m.returned.WithLabelValues(name)
		}
		if o.Contract.Webhook != nil {
			for _, result := range webhook.Results() {
				m.webhooks.WithLabelValues(name, string(result))
			}
		}
		for _, reason := range unknownReasons {
			m.unknown.WithLabelValues(name, string(reason))
		}
		for _, outcome := range outcomes {
			for _, reason := range provenReasons {
				m.settled.WithLabelValues(name, string(outcome), string(reason))
			}
		}
		for _, reason := range unsentReasons {
			m.settled.WithLabelValues(name, string(events.OutcomeNoEffect), string(reason))
		}
	}
}
