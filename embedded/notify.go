package embedded

import (
	"cmp"

	"github.com/effectd/effectd/embedded/internal/notify"
)

// newNotifier returns the notifier, or nil if no notification URL is configured.
func (n *Node) newNotifier() *notify.Notifier {
	receivers := n.dir.Config.Notify.Receivers()
	if len(receivers) == 0 {
		return nil
	}
	return notify.New(notify.Config{Receivers: receivers, Units: n.dir.Config.DisplayUnits(), Dir: n.dir.Home.Dir(),
		JetStream: n.js, Consumers: n.consumers, State: n.store.projection.State, Now: n.ledger.Instant, View: n.healthSnapshot, Node: n.self.Node, AbsentNodes: n.absentNodes,
		Link: func(path string) string {
			// Prefer the configured console URL, even if another node serves it.
			at := cmp.Or(n.dir.Config.Console.URL, n.announcer.consoleURL)
			if at == "" {
				return ""
			}
			return at + path
		}, Problems: &n.monitor.Problems, Logger: n.logger})
}

// absentNodes returns the nodes that the status lists as not reporting.
func (n *Node) absentNodes() (names []string) {
	if n.peers == nil {
		return nil
	}
	for _, s := range n.nodeStatuses() {
		if !s.Reporting {
			names = append(names, s.Node)
		}
	}
	return names
}
