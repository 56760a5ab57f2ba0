package embedded

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/embedded/internal/notify"
)

// newNotifier returns the notifier, or nil if no notification URL is configured.
func (n *Node) newNotifier() *notify.Notifier {
	c := n.dir.config.Notify
	if c.URL == "" {
		return nil
	}
	return notify.New(notify.Config{URL: c.URL, Format: c.Format, On: c.On.All(), MinAge: time.Duration(c.MinAge), File: filepath.Join(n.dir.home.Dir(), "notified.json"),
		JetStream: n.js, State: n.store.projection.State, Now: n.ledger.Instant, View: n.healthSnapshot,
		Link: func(path string) string {
			// Prefer the configured console URL, even if another node serves it.
			at := cmp.Or(n.dir.config.Console.URL, n.announcer.consoleURL)
			if at == "" {
				return ""
			}
			return at + path
		}, Problems: &n.monitor.Problems, Logger: n.logger})
}
