package embedded

import (
	"github.com/effectd/effectd/embedded/internal/api"
	"github.com/effectd/effectd/embedded/internal/devmode"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// newAssistant returns nil unless the node runs in development mode.
func (n *Node) newAssistant(openTask endpoint.Serve) *devmode.Assistant {
	if n.dir.Options.Dev == nil {
		return nil
	}
	canWrite := func() bool {
		_, trustsClock := n.ledger.Now()
		return trustsClock && n.ledger.HasTakenOver() && n.ledger.Distrusted() == ""
	}
	return &devmode.Assistant{Home: n.dir.Home, Rules: n.rules, State: n.ledger.State, Now: n.ledger.Instant,
		CanWrite: canWrite, OpenTask: openTask, Notify: n.dir.Options.Dev}
}

// assistCaller wraps the handler of `effect.begin`, so that it provides or names what a call lacks.
func (n *Node) assistCaller(begin endpoint.Serve) endpoint.Serve {
	if n.assistant == nil {
		return api.Chain(begin, devmode.ShowMissingBudget, devmode.ShowMissingFile)
	}
	return api.Chain(begin, devmode.ShowMissingBudget, n.assistant.PrepareCall)
}
