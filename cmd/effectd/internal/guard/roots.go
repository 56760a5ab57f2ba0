package guard

import (
	"slices"
	"time"
)

// A server asks for the roots soon after the client has announced them, or not at all. A write waits
// for that exchange, because it would otherwise bind roots that are about to change.
const (
	rootsRequestWait  = time.Second
	rootsResponseWait = 10 * time.Second
)

// roots are the folders that the client has last given the server.
type roots struct {
	uris       []string
	areOffered bool           // the client has the capability
	requests   map[idKey]bool // the server's open requests
	due        time.Time      // until when new roots are expected
}

func (r *roots) expectResponse(key idKey) {
	r.requests[key], r.due = true, time.Now().Add(rootsResponseWait)
}

// observeRoots follows the roots in a message of the client, and stops the writes that were requested
// under other roots (invariant G5).
func (g *guard) observeRoots(m message) {
	r := &g.roots
	switch {
	case m.method == "initialize":
		r.areOffered = m.params.child("capabilities").has("roots")
	case m.method == "notifications/initialized" && r.areOffered:
		r.due = time.Now().Add(rootsRequestWait)
	case m.method == "notifications/roots/list_changed":
		r.due = time.Now().Add(rootsRequestWait)
		for _, c := range g.calls {
			c.hasOldRoots = true
		}
		for _, w := range g.writes {
			w.stop(errRootsChanged)
		}
	case m.method == "" && r.requests[keyOf(m.id)]:
		delete(r.requests, keyOf(m.id))
		r.due = (time.Time{})
		if m.get("result") != nil {
			r.uris = nil
		}
		for _, item := range itemsOf(m.child("result").get("roots")) {
			root, _ := parseObject(item)
			r.uris = append(r.uris, stringOf(root.get("uri")))
		}
		for _, w := range g.writes {
			if w.hasRoots && !slices.Equal(w.payload.Roots, r.uris) {
				w.stop(errRootsChanged)
			}
			w.wake()
		}
	}
}

// bindRoots puts the roots into the payload as soon as no new ones are expected.
func (w *write) bindRoots() {
	for {
		var left time.Duration
		w.g.locked(func() {
			left = time.Until(w.g.roots.due)
			w.payload.Roots, w.hasRoots = w.g.roots.uris, left <= 0
		})
		if left <= 0 || !w.sleep(w.ctx, left) {
			return
		}
	}
}
