package ledger

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
)

// Most commands are followed by another: an admission by its claim, and a claim by its result. If the next
// append starts as soon as one is acknowledged, each of those just misses it, and waits for two appends.
// That matters only if appends are slow and carry many commands.
const (
	minGatherAppend   = 20 * time.Millisecond
	minGatherCommands = 8
	maxGatherTime     = 20 * time.Millisecond
)

// maxBacklogGatherTime limits the wait after a fast append. While a backlog drains, larger entries cost less for each send.
const maxBacklogGatherTime = 5 * time.Millisecond

// countDecisions counts each request of a sequence, because each is followed by its own claim.
func (b *batch) countDecisions() (n int) {
	for i := range b.outcomes {
		n += 1 + len(b.outcomes[i].preceding)
	}
	return n
}

// countHandovers counts the claims that have waited for a send slot. Each is likely to be followed by its result and
// another claim.
func (b *batch) countHandovers() (n int) {
	for i, p := range b.commands {
		if c, isClaim := p.command.(aggregate.ClaimEffect); isClaim && c.AfterResultOf != "" && b.outcomes[i].Claimed {
			n++
		}
	}
	return n
}

// gather fills the open batch with the commands that follow those of an append, which took the given time.
// It returns when as many have arrived, or after a time that depends on that of the append.
func (w *writeLoop) gather(ctx context.Context, appended, handovers int, took time.Duration) {
	switch {
	case took >= minGatherAppend && appended >= minGatherCommands:
		w.awaitCommands(ctx, appended, min(took/2, maxGatherTime))
	case handovers > 0 && w.Asking() == 0:
		w.awaitCommands(ctx, 2*handovers, min(2*took, maxBacklogGatherTime))
	}
}

func (w *writeLoop) awaitCommands(ctx context.Context, count int, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for want := w.openCommands() + count; ; {
		w.fill(w.cfg.MaxEvents)
		if w.openCommands() >= want || len(w.requeued) > 0 || !w.hasRoom(w.cfg.MaxEvents) {
			return
		}
		select {
		case <-w.queue.ready:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (w *writeLoop) openCommands() int {
	if w.open == nil {
		return 0
	}
	return len(w.open.commands)
}
