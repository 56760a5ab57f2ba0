package ledger

import (
	"context"
	"time"
)

// Most commands are followed by another: an admission by its claim, and a claim by its result. If the next
// append starts as soon as one is acknowledged, each of those just misses it, and waits for two appends.
// That matters only if appends are slow and carry many commands.
const (
	minGatherAppend   = 20 * time.Millisecond
	minGatherCommands = 8
	maxGatherTime     = 20 * time.Millisecond
)

// gather fills the open batch with the commands that follow those of an append, which took the given time.
// It returns when as many have arrived, or after a part of that time.
func (w *writeLoop) gather(ctx context.Context, appended int, took time.Duration) {
	if took < minGatherAppend || appended < minGatherCommands {
		return
	}
	timer := time.NewTimer(min(took/2, maxGatherTime))
	defer timer.Stop()
	for want := w.openCommands() + appended; ; {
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
