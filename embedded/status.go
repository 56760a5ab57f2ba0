package embedded

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// Ready is the status that a node reports once it is serving.
type Ready struct {
	Ready   bool `json:"ready"`
	Trusted bool `json:"trusted"`
	// Reason explains why the log is not trusted, and where in the log the problem was found.
	Reason string `json:"reason,omitzero"`
	// Cause identifies the reason, and Remedy is the command to run on the node's machine, if one helps.
	Cause  wire.Cause `json:"cause,omitzero"`
	Remedy string     `json:"remedy,omitzero"`
	// Newer is true if the log is intact, but was written by a later version of effectd.
	Newer      bool   `json:"newer,omitzero"`
	Standby    bool   `json:"standby,omitzero"` // another node is the leader
	NATSURL    string `json:"nats_url"`
	ConsoleURL string `json:"console_url"`      // empty if the console is not served
	APIURL     string `json:"api_url,omitzero"` // base URL of the HTTP API, without /v1/
	// MetricsURL is the URL of the metrics endpoint. Its server also serves /readyz and /livez.
	MetricsURL string `json:"metrics_url,omitzero"`
	LedgerID   string `json:"ledger_id"`
	Data       string `json:"data"`
}

// Ready returns the node's serving status.
func (n *Node) Ready() Ready {
	v := n.marks.Verdict()
	return Ready{Ready: true, Trusted: v.MayWrite(), Cause: v.Cause, Reason: v.Reason, Remedy: v.Remedy, Newer: v.Cause == wire.CauseNewer,
		Standby: !n.ledger.HasWriter(), NATSURL: n.connections.URL,
		LedgerID: string(n.dir.Home.LedgerID()), Data: n.dir.Home.Dir(), ConsoleURL: n.listeners.ConsoleURL, APIURL: n.listeners.APIURL, MetricsURL: n.listeners.MetricsURL()}
}

// Name returns the name that identifies this node in the log.
func (n *Node) Name() string { return n.self.Node }

// Writes reports whether this node is the leader.
func (n *Node) Writes() bool { return n.ledger.IsLeader() }

// Distrust marks the ledger as untrusted, which permanently stops this node from writing. Tests use
// it in place of damage.
func (n *Node) Distrust(reason string) { n.ledger.Distrust(reason) }

// Standing returns the parts of the ledger's status that the projection cannot provide. It includes
// the findings of all tenants.
func (n *Node) Standing() projector.Standing {
	s := n.standing().Standing()
	found := n.health.describeFindings(monitor.Owner(), n.sending.held.Backlog(context.Background(), monitor.Owner()))
	s.Troubles, s.Warnings = strings.Join(found.Troubles, "\n"), strings.Join(found.Warnings, "\n")
	return s
}

// Live is the node's liveness check. It returns nil once every component involved in serving
// requests has responded. If a component hangs, Live blocks or times out, and the node must be
// restarted to recover. Readiness is reported separately, by the /readyz endpoint.
func (n *Node) Live(within time.Duration) error {
	n.health.unreadyReasons()
	if n.connections.Server == nil {
		return nil // restarting this node would not fix a problem with an external server
	}
	if err := n.connections.Replies.FlushTimeout(within); err != nil {
		return fmt.Errorf("the embedded NATS server is not responding: %w", err)
	}
	return nil
}
