package sealed

import "sync"

// Hold keeps [Store.Tidy] from removing the payload on a subject until `release` is called. A request
// holds its payload from before it stores or reads it until the writer has answered, because meanwhile
// the state shows only the step's earlier attempts, which may have expired (invariant S5).
func (s *Store) Hold(subject string) (release func()) {
	h := &s.holds
	if isRemovable := h.add(subject, 1); isRemovable {
		h.spare(subject)
	}
	return func() { h.add(subject, -1) }
}

// payloadHolds decides between requests and [Store.Tidy]. A payload can be removed only if it has not
// been held since before the state was read. Any earlier request has its effect in that state.
type payloadHolds struct {
	// removal is locked, before mu, while payloads are being removed. Only requests for a removable
	// payload wait for it.
	removal sync.Mutex

	mu        sync.Mutex
	count     map[string]int  // requests in progress, by subject
	removable map[string]bool // a subset of the batch that was examined last
}

func (h *payloadHolds) add(subject string, n int) (isRemovable bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count == nil {
		h.count = map[string]int{}
	}
	h.count[subject] += n
	if h.count[subject] == 0 {
		delete(h.count, subject)
	}
	return h.removable[subject]
}

// spare waits for a removal that is in progress, and prevents a later one.
func (h *payloadHolds) spare(subject string) {
	h.removal.Lock()
	defer h.removal.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.removable, subject)
}

// startExamining must be called before the state is read by which the payloads are judged.
func (h *payloadHolds) startExamining(payloads []storedPayload) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.removable = make(map[string]bool, len(payloads))
	for _, p := range payloads {
		h.removable[p.ref] = h.count[p.ref] == 0
	}
}

// isRemovable must be called with `removal` locked, and its result is valid until that is unlocked.
func (h *payloadHolds) isRemovable(subject string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.removable[subject]
}

// remove calls f to remove a payload if that is removable.
func (h *payloadHolds) remove(subject string, f func() error) (bool, error) {
	h.removal.Lock()
	defer h.removal.Unlock()
	if !h.isRemovable(subject) {
		return false, nil
	}
	return true, f()
}
