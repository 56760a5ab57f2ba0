package monitor

import (
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/effectd/effectd/embedded/internal/webhook"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Monitor collects a node's metrics. Its counters are reset to zero whenever the node restarts.
// It is safe for concurrent use.
type Monitor struct {
	Problems
	Appends  Appends
	Refusals Refusals
	Tasks    TaskRefusals

	Credentials Credentials

	view       func() View
	registry   *prometheus.Registry
	settled    *prometheus.CounterVec
	unknown    *prometheus.CounterVec
	returned   *prometheus.CounterVec
	refused    *prometheus.CounterVec
	duplicates *prometheus.CounterVec
	webhooks   *prometheus.CounterVec
	takeovers  prometheus.Counter
	admit      prometheus.Histogram
	appends    prometheus.Histogram
	send       *prometheus.HistogramVec

	mu      sync.Mutex
	claimed map[events.EffectID]claimedEffect
}

// claimedEffect is an effect that is being sent.
type claimedEffect struct {
	operation events.OperationName
	at        events.Instant
}

// durationBuckets are the histogram buckets, in seconds. The range is wide enough for both fast log
// writes and slow external services.
var durationBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300}

// New returns a monitor that calls view on each scrape.
func New(view func() View) *Monitor {
	m := &Monitor{view: view, registry: prometheus.NewRegistry(), claimed: map[events.EffectID]claimedEffect{}}
	m.settled = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "effectd_settled_total", Help: "Number of effects that were settled with a " +
		"proven outcome."}, []string{"operation", "outcome", "reason"})
	m.unknown = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "effectd_unknown_total", Help: "Number of effects whose outcome became unknown."}, []string{"operation", "reason"})
	m.returned = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "effectd_returned_total", Help: "Number of actions that came back, " +
		"by a service's report that the ledger has applied."}, []string{"operation"})
	m.refused = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "effectd_refused_total", Help: "Number of requests that were refused, by error code."}, []string{"code"})
	m.duplicates = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "effectd_duplicates_total", Help: "Number of effects with a duplicate business key, by " +
		"decision (refused or approved)."}, []string{"operation", "decision"})
	m.webhooks = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "effectd_webhooks_total", Help: "Number of webhooks that this node has " +
		"received, by result."}, []string{"operation", "result"})
	m.takeovers = prometheus.NewCounter(prometheus.CounterOpts{Name: "effectd_takeovers_total", Help: "Number of times that this node has become the leader."})
	m.admit = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "effectd_admit_seconds", Help: "Time from receiving an admission request " +
		"until the decision is durably stored.", Buckets: durationBuckets})
	m.appends = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "effectd_append_seconds", Help: "Time from appending a log entry until the " +
		"append is acknowledged.", Buckets: durationBuckets})
	m.send = prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "effectd_send_seconds", Help: "Time from claiming an effect to recording its result.", Buckets: durationBuckets}, []string{"operation"})
	m.registry.MustRegister(m.settled, m.unknown, m.returned, m.refused, m.duplicates, m.webhooks, m.takeovers, m.admit, m.appends, m.send, viewCollector{view},
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Handler serves the metrics.
func (m *Monitor) Handler() http.Handler {
	metrics := promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{EnableOpenMetrics: true})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.initCounters(m.view().State)
		metrics.ServeHTTP(w, r)
	})
}

// TookOver records that this node has taken over as the leader.
func (m *Monitor) TookOver() { m.takeovers.Inc() }

// Refused records that a request was refused with the given code.
func (m *Monitor) Refused(code wire.Code) { m.refused.WithLabelValues(string(code)).Inc() }

// Webhook records the result of an incoming webhook for the given operation.
func (m *Monitor) Webhook(name events.OperationName, result webhook.Result) {
	m.webhooks.WithLabelValues(string(name), string(result)).Inc()
}

// Admitted records the latency of an admission decision.
func (m *Monitor) Admitted(took time.Duration) { m.admit.Observe(took.Seconds()) }

// Appended records the latency of an append.
func (m *Monitor) Appended(took time.Duration) { m.appends.Observe(took.Seconds()) }

// Entry updates the metrics with the next log entry.
func (m *Monitor) Entry(e *events.Stored) {
	for i := range e.Events {
		m.observeEvent(&e.Events[i])
	}
}

func (m *Monitor) observeEvent(ev *events.Event) {
	switch d := ev.Data.(type) {
	case events.Dispatched:
		m.mu.Lock()
		m.claimed[ev.EffectID] = claimedEffect{ev.Operation, ev.Time}
		m.mu.Unlock()
	case events.Permitted:
		if d.Permit.Authorization.Lifts.OrZero().DuplicateOf != "" {
			m.duplicates.WithLabelValues(string(ev.Operation), "approved").Inc()
		}
	case events.Refused:
		m.countDuplicate(ev, d.Reason)
	case events.Settled:
		m.countDuplicate(ev, d.Reason)
		m.settled.WithLabelValues(string(ev.Operation), string(d.Outcome), string(d.Reason)).Inc()
		m.observeSend(ev)
	case events.Unknown:
		m.unknown.WithLabelValues(string(ev.Operation), string(d.Reason)).Inc()
		m.observeSend(ev)
	case events.Returned:
		if len(d.Charged) == 0 { // otherwise, it only raises the fee of an action that was already undone
			m.returned.WithLabelValues(string(ev.Operation)).Inc()
		}
	default: // other events are reflected in the state gauges
	}
}

// countDuplicate increments the duplicates counter if the reason indicates that the event's effect
// was refused as a duplicate.
func (m *Monitor) countDuplicate(ev *events.Event, reason events.Reason) {
	if reason == events.ReasonDuplicate {
		m.duplicates.WithLabelValues(string(ev.Operation), "refused").Inc()
	}
}

// observeSend records how long an effect took to send, if ev marks the end of a send.
func (m *Monitor) observeSend(ev *events.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c, ok := m.claimed[ev.EffectID]; ok {
		delete(m.claimed, ev.EffectID)
		m.send.WithLabelValues(string(c.operation)).Observe(ev.Time.Sub(c.at).Seconds())
	}
}
