package monitor

import (
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/hint"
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
func (r Reader) command(t events.Tenant, c hint.Command) string { return r.commandLine(t, c.String()) }

// commandLine is like [Reader.command] for a command that is already text, such as an item's remedy.
func (r Reader) commandLine(t events.Tenant, line string) string {
	if !r.isOwner {
		return line
	}
	return attention.SelectTenant(t, line)
}
