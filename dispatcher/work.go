package dispatcher

import (
	"sync"

	"github.com/effectd/effectd/events"
)

// work is the set of admitted effects that this process has still to claim or
// to see claimed, in one line per operation.
type work struct {
	mu    sync.Mutex
	known map[events.EffectID]bool // in a line, or running
	lines map[events.OperationName]*line
	// start is called for an effect that got a slot. It is called under the lock, so that nothing
	// starts after [work.hold], and must not block.
	start func(task)
	held  bool // no slots are given any more
}

// task is one effect to dispatch.
type task struct {
	id        events.EffectID
	operation events.OperationName
	slots     int
}

// line is the waiting effects of one operation and its running sends.
type line struct {
	waiting []task
	running int
}

func newWork(start func(task)) *work {
	return &work{known: map[events.EffectID]bool{}, lines: map[events.OperationName]*line{}, start: start}
}

// add puts an effect in its line, once.
func (w *work) add(t task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.known[t.id] {
		return
	}
	w.known[t.id] = true
	l := w.lines[t.operation]
	if l == nil {
		l = &line{}
		w.lines[t.operation] = l
	}
	l.waiting = append(l.waiting, t)
	w.fill(l)
}

// done frees the slot of an effect that is settled, unknown, or another's.
func (w *work) done(t task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.known, t.id)
	l := w.lines[t.operation]
	l.running--
	w.fill(l)
}

// fill gives free slots to waiting effects. The caller holds the lock.
func (w *work) fill(l *line) {
	for !w.held && len(l.waiting) > 0 && l.running < l.waiting[0].slots {
		t := l.waiting[0]
		l.waiting = l.waiting[1:]
		l.running++
		w.start(t)
	}
}

// hold gives no slots any more.
func (w *work) hold() {
	w.mu.Lock()
	w.held = true
	w.mu.Unlock()
}
