package safeguard

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A verdictKeeper holds a running node's verdict. A node that has stopped writing never resumes: it
// restarts, and the next start judges the ledger afresh (invariant M3 of package embedded).
type verdictKeeper struct {
	ledger *leadership.Authority
	// publish is called with each new verdict before any caller sees it.
	publish func(trust.Verdict)

	mu       sync.Mutex
	evidence trust.Evidence
	verdict  trust.Verdict
	// isOutdated is set once the node should restart, because another cause applies, or none.
	isOutdated atomic.Bool
}

// current returns the verdict and the facts that it is based on.
func (k *verdictKeeper) current() (trust.Verdict, trust.Facts) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noticeFault()
	return k.verdict, k.evidence.Facts
}

// noticeFault judges the fault for which another component has stopped the node, if any.
func (k *verdictKeeper) noticeFault() {
	if !k.verdict.MayWrite() {
		return
	}
	k.evidence.Fault = k.ledger.Fault()
	if k.evidence.Fault != nil {
		k.set(k.evidence)
	}
}

func (k *verdictKeeper) set(e trust.Evidence) {
	before := k.verdict
	k.evidence, k.verdict = e, trust.Judge(&e)
	if k.verdict != before {
		k.publish(k.verdict)
	}
}

// update judges new evidence, and stops the node if it must not write. It returns the verdict.
func (k *verdictKeeper) update(e trust.Evidence) trust.Verdict {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noticeFault()
	e.Fault = k.evidence.Fault
	if e.CompareErr != nil && e.Fault == nil {
		return k.verdict // the components that read the log report its damage
	}
	was, is := k.verdict, trust.Judge(&e)
	if !is.MayWrite() {
		k.ledger.Distrust(is.Reason)
	}
	switch {
	case is.Cause == was.Cause:
		k.set(e)
	case is.IsConflict():
		k.set(e)
		if isWaitingForMarks(was) { // its refusals still name the earlier remedy
			k.isOutdated.Store(true)
		}
	case was.IsConflict() && !areSuperseded(k.evidence.AllConflicts(), e.Superseded):
		// A conflict that could not be recorded must not end because its mark has disappeared.
	case was.MayWrite():
		k.set(e)
		k.isOutdated.Store(true)
	default:
		k.isOutdated.Store(true)
	}
	return k.verdict
}

// noteBackup records a new end of the backup, which the remedy for a later fault restores from.
func (k *verdictKeeper) noteBackup(end marks.Mark) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.evidence.Backup = end
}

// isWaitingForMarks reports whether the log has yet to be compared with a mark.
func isWaitingForMarks(v trust.Verdict) bool {
	return v.Cause == wire.CauseMarkUnreadable || v.Cause == wire.CauseRestoring
}

// areSuperseded reports whether a gap has given up this node's newest conflict, and so all of them.
func areSuperseded(conflicts []marks.Conflict, superseded []marks.Mark) bool {
	var newest events.Instant
	for _, c := range conflicts {
		newest = max(newest, c.Time)
	}
	return slices.ContainsFunc(superseded, func(m marks.Mark) bool { return m.Time >= newest })
}

// Verdict returns why the node does not write. It is empty if the node may.
func (g *Guard) Verdict() trust.Verdict {
	v, _ := g.verdicts.current()
	return v
}
