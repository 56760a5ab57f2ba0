package execcall

// A headBuffer keeps the first bytes written to it, up to its limit, and discards the rest
// (invariant X7).
type headBuffer struct {
	limit      int
	data       []byte
	overflowed bool
}

func (h *headBuffer) Write(b []byte) (int, error) {
	free := h.limit - len(h.data)
	if len(b) > free {
		h.overflowed = true
	}
	h.data = append(h.data, b[:min(free, len(b))]...)
	return len(b), nil
}

// A tailBuffer keeps the last bytes written to it, up to its limit.
type tailBuffer struct {
	limit int
	data  []byte
	cut   bool // some bytes have been dropped
}

func (t *tailBuffer) Write(b []byte) (int, error) {
	n := len(b)
	t.cut = t.cut || len(t.data)+n > t.limit
	t.data = append(t.data, b[max(0, n-t.limit):]...)
	t.data = t.data[max(0, len(t.data)-t.limit):]
	return n, nil
}
