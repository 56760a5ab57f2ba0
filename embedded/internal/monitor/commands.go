package monitor

import (
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// The commands that several findings suggest.
var (
	attentionCommand = hint.New("attention", "")
	notDoneCommand   = hint.New("list", "--not-done")
	applyCommand     = hint.New("policy apply", "")
	statusCommand    = hint.New("ledger status", "")
	usageCommand     = hint.New("ledger usage", "")
)

// command returns the command line with which the reader acts on a tenant. A user's client adds its own flags.
func (r Reader) command(t events.Tenant, c hint.Command) string {
	if r.isOwner {
		c = attention.SelectTenant(t, c)
	}
	return c.String()
}

// remedy is like [Reader.command] for an item's remedy.
func (r Reader) remedy(item attention.Item) string {
	if r.isOwner {
		item = item.ForOwner()
	}
	return item.Remedy
}
