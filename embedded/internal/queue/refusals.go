package queue

import (
	"encoding/json/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A refusalMemory keeps across a restart the warnings about refused requests, which the log does not show.
type refusalMemory struct {
	saved     savedRefusals // what the file contains; only [Queue.SaveRefusals] uses it after the start
	producers attention.Refusals

	mu     sync.Mutex
	losses []attention.Loss
}

type savedRefusals struct {
	Tasks     []monitor.TaskRefusal `json:"tasks,omitempty"`
	Losses    []attention.Loss      `json:"lost_denials,omitempty"`
	Producers []attention.Refusal   `json:"producers,omitempty"`
}

func (q *Queue) refusalsFile() string { return filepath.Join(q.Dir.Home.Dir(), "refusals.json") }

// loadRefusals reads the file. It affects only warnings, so a file that cannot be read counts as empty.
func (q *Queue) loadRefusals() {
	var saved savedRefusals
	if text, err := os.ReadFile(q.refusalsFile()); err == nil && json.Unmarshal(text, &saved) == nil {
		q.refusals.saved, q.refusals.losses = saved, saved.Losses
		q.Monitor.Tasks.Restore(saved.Tasks)
		q.refusals.producers.Restore(saved.Producers)
	}
}

// SaveRefusals writes the file if the warnings have changed.
func (q *Queue) SaveRefusals() {
	m, now := &q.refusals, savedRefusals{q.Monitor.Tasks.Recent(q.Ledger.Instant()), q.lostDenials(), q.OwnRefusals()}
	if slices.Equal(now.Tasks, m.saved.Tasks) && slices.Equal(now.Losses, m.saved.Losses) && slices.Equal(now.Producers, m.saved.Producers) {
		return
	}
	m.saved = now
	if err := atomicfile.Write(q.refusalsFile(), events.CanonicalOf(now), 0o600); err != nil {
		q.Dir.Options.Logger.Warn("cannot save the warnings about refused requests, so a restart would erase them", "error", err)
	}
}

// lostDenials returns the losses that this node has seen, and that nobody has dismissed.
func (q *Queue) lostDenials() []attention.Loss {
	m := &q.refusals
	m.mu.Lock()
	defer m.mu.Unlock()
	m.losses = attention.AddLosses(m.losses, q.Store.Projection.State(), q.Intake.TakeDiscarded(), q.Ledger.Instant())
	return m.losses
}

// ObserveReply is called with the outcome of each request of an authenticated user.
func (q *Queue) ObserveReply(r endpoint.Request, refusal *wire.Error) {
	if refusal == nil || refusal.Code != wire.Forbidden && refusal.Code != wire.UnknownOperation {
		return
	}
	cause := attention.RefusalCause{Tenant: r.Tenant, Principal: r.Principal, Code: refusal.Code}
	if refusal.Code == wire.UnknownOperation {
		var request struct {
			Operation events.OperationName `json:"operation"`
			Version   int64                `json:"version"`
		}
		_ = json.Unmarshal(r.Body, &request) // the handler has decoded it
		cause.Operation, cause.Version = request.Operation, request.Version
	}
	q.NoteRefusedProducer(cause)
}

// noteExpiredUser is called if the embedded server refuses the connection of an expired user.
func (q *Queue) noteExpiredUser(u events.User) {
	q.NoteRefusedProducer(attention.RefusalCause{Tenant: u.Tenant, Principal: u.Principal, Code: wire.Forbidden})
}

// NoteRefusedProducer records a refusal for `ledger.attention`. Each node records its own, and reports them to the others.
func (q *Queue) NoteRefusedProducer(c attention.RefusalCause) {
	q.refusals.producers.Add(q.Store.NewestState(), c, q.Ledger.Instant())
}

// NoteTokenUse records that a user has presented a valid token.
func (q *Queue) NoteTokenUse(u events.User, id string) { q.refusals.producers.TokenUsed(u, id) }

// OwnRefusals returns the refusals of this node that need attention.
func (q *Queue) OwnRefusals() []attention.Refusal {
	return q.refusals.producers.Open(q.Store.NewestState(), q.Ledger.Instant())
}
