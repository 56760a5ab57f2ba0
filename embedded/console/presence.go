package console

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
)

const (
	presencePath = "/approvals/presence"
	// connectGrace is the time that a browser gets to load a page and connect to its event stream.
	// An agent's next call often arrives just then, because the previous one has been approved.
	connectGrace = 5 * time.Second
)

// ApprovalPath returns the path of the page on which an approver decides about an effect. Opening
// it signs nobody in, so it may be given to an agent.
func ApprovalPath(id events.EffectID) string { return buildURL("/approvals/sign", "effect", id) }

// IsShowingApprovals reports whether an approver has a visible tab in which a new pending effect
// will appear by itself. It returns false if the console does not answer.
func IsShowingApprovals(ctx context.Context, c *http.Client, consoleURL string) bool {
	isShowing, err := post[bool](ctx, c, consoleURL+presencePath, nil)
	return err == nil && isShowing
}

// inboxTabs counts the tabs that show an approver's inbox. A hidden tab closes its event stream.
type inboxTabs struct {
	mu            sync.Mutex
	connected     int
	expectedUntil time.Time // set while a tab is loading the inbox
}

func (t *inboxTabs) expect(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expectedUntil = now.Add(connectGrace)
}

func (t *inboxTabs) connect() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.connected, t.expectedUntil = t.connected+1, time.Time{}
}

func (t *inboxTabs) disconnect() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.connected--
}

func (t *inboxTabs) hasAny(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.connected > 0 || now.Before(t.expectedUntil)
}

// servePresence answers [IsShowingApprovals].
func (c *Console) servePresence(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, c.inboxes.hasAny(c.sessions.now()))
}
