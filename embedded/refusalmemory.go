package embedded

import (
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// A refusalMemory keeps across a restart the warnings about refused requests, which the log does not show.
type refusalMemory struct {
	saved     savedRefusals // what the file contains; only [Node.saveRefusals] uses it after the start
	producers attention.Refusals

	mu     sync.Mutex
	losses []attention.Loss
}

type savedRefusals struct {
	Tasks     []monitor.TaskRefusal `json:"tasks,omitempty"`
	Losses    []attention.Loss      `json:"lost_denials,omitempty"`
	Producers []attention.Refusal   `json:"producers,omitempty"`
}

func (n *Node) refusalsFile() string { return filepath.Join(n.dir.Home.Dir(), "refusals.json") }

// loadRefusals reads the file. It affects only warnings, so a file that cannot be read counts as empty.
func (n *Node) loadRefusals() {
	var saved savedRefusals
	if text, err := os.ReadFile(n.refusalsFile()); err == nil && json.Unmarshal(text, &saved) == nil {
		n.queue.refusals.saved, n.queue.refusals.losses = saved, saved.Losses
		n.monitor.Tasks.Restore(saved.Tasks)
		n.queue.refusals.producers.Restore(saved.Producers)
	}
}

// saveRefusals writes the file if the warnings have changed.
func (n *Node) saveRefusals() {
	m, now := &n.queue.refusals, savedRefusals{n.monitor.Tasks.Recent(n.ledger.Instant()), n.lostDenials(), n.ownRefusals()}
	if slices.Equal(now.Tasks, m.saved.Tasks) && slices.Equal(now.Losses, m.saved.Losses) && slices.Equal(now.Producers, m.saved.Producers) {
		return
	}
	m.saved = now
	if err := atomicfile.Write(n.refusalsFile(), events.CanonicalOf(now), 0o600); err != nil {
		n.logger.Warn("cannot save the warnings about refused requests, so a restart would erase them", "error", err)
	}
}

// lostDenials returns the losses that this node has seen, and that nobody has dismissed.
func (n *Node) lostDenials() []attention.Loss {
	m := &n.queue.refusals
	m.mu.Lock()
	defer m.mu.Unlock()
	m.losses = attention.AddLosses(m.losses, n.store.projection.State(), n.queue.intake.TakeDiscarded(), n.ledger.Instant())
	return m.losses
}
