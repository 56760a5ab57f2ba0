package embedded

import (
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/offers"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// offersConfig returns the configuration with which this node shares the work of sending. It returns
// nil if the log has a single replica, where a consumer's state costs no replication.
func (n *Node) offersConfig() *offers.Config {
	if n.connections.Replicas(n.dir.Config) <= 1 {
		return nil
	}
	return &offers.Config{
		LedgerID: n.dir.Home.LedgerID(), Self: n.self.Incarnation, Peers: leadership.NATS(n.connections.Ledger), Log: n.store.log,
		Head: func() (eventlog.Tip, bool) {
			head := n.ledger.State().Head()
			return eventlog.Tip{Seq: head.Seq, SHA256: head.SHA256}, head.Writer().Incarnation == n.self.Incarnation
		},
		Await:    n.ledger.AwaitEntry,
		Standbys: func() []events.Incarnation { return n.member.Standbys() },
		CanSend: func() bool {
			return n.sending.effects.Active() && n.ledger.Distrusted() == "" && n.capacity.claimsBlockedReason() == ""
		},
	}
}
