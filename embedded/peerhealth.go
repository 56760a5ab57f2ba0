package embedded

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// reportTimeout limits how long an unresponsive node can delay the reply to a status request.
	reportTimeout = 500 * time.Millisecond
	// reportLifetime is how long the last report of an unresponsive node remains valid.
	reportLifetime = 5 * site.HealthInterval
)

// A nodeReport describes a node's own view of its health, including problems that other nodes
// cannot observe.
type nodeReport struct {
	Node         string             `json:"node"`
	Incarnation  events.Incarnation `json:"incarnation"`
	Program      string             `json:"program"`
	Leader       bool               `json:"leader,omitzero"`
	Ready        bool               `json:"ready,omitzero"`
	ClockStepped bool               `json:"clock_stepped,omitzero"`
	LacksKeys    bool               `json:"lacks_keys,omitzero"`
	Troubles     []string           `json:"troubles,omitempty"`
	Warnings     []string           `json:"warnings,omitempty"`
	Findings     []wire.Finding     `json:"findings,omitempty"`
	Marks        []marks.Mark       `json:"marks,omitempty"`
	Equipment    *equipment         `json:"equipment,omitzero"`
	// TaskRefusals are the refusals that the node has decided as the leader.
	TaskRefusals []monitor.TaskRefusal `json:"task_refusals,omitempty"`
	// Refusals are the node's refusals of producers that need attention.
	Refusals []attention.Refusal `json:"refusals,omitempty"`
	// LogFormat is the newest format that the node can write.
	LogFormat int                 `json:"log_format,omitzero"`
	Replaced  marks.ReplacedNodes `json:"replaced,omitempty"`
	// TokenUses has the latest uses of the tokens that matter for a warning.
	TokenUses map[string]events.Instant `json:"token_uses,omitempty"`
	// Seen contains the time at which each node was last seen running.
	Seen map[string]events.Instant `json:"seen,omitempty"`

	received time.Time
}

// peerHealth exchanges reports with the other nodes, so that the ledger's status does not depend on
// which node replies.
type peerHealth struct {
	conn      *nats.Conn
	subject   string
	self      events.Incarnation
	own       func() nodeReport
	now       func() events.Instant
	sightings *sightings
	// credentials receives the other nodes' uses of tokens.
	credentials *monitor.Credentials

	mu      sync.Mutex
	reports map[events.Incarnation]nodeReport
}

func (p *peerHealth) subjectForIncarnation(i events.Incarnation) string {
	return p.subject + "-" + string(i)
}

// listen subscribes to the health subjects and announces this node to the other nodes. The
// subscriptions last until the connection is closed.
func (p *peerHealth) listen() error {
	_, err := p.conn.Subscribe(p.subjectForIncarnation(p.self), func(msg *nats.Msg) {
		if strings.HasPrefix(msg.Reply, wire.InboxPrefix) {
			// If the reply fails, the caller falls back on this node's previous report.
			_ = msg.Respond(events.CanonicalOf(p.own()))
		}
	})
	if err == nil {
		_, err = p.conn.Subscribe(p.subject, func(msg *nats.Msg) {
			if p.record(msg.Data) {
				p.publish(p.own())
			}
		})
	}
	if err != nil {
		return fmt.Errorf("subscribe to health reports from other nodes: %w", err)
	}
	p.publish(p.own())
	return nil
}

func (p *peerHealth) publish(r nodeReport) {
	r.Seen = p.sightings.all()
	// The error can be ignored, because the next report will replace this one.
	_ = p.conn.Publish(p.subject, events.CanonicalOf(r))
}

// record stores a report from another node. It returns true if no earlier report from that node is
// stored.
func (p *peerHealth) record(data []byte) (isNew bool) {
	var r nodeReport
	if json.Unmarshal(data, &r) != nil || r.Incarnation == p.self {
		return false
	}
	r.received = time.Now()
	now := p.now()
	p.sightings.add(r.Node, now, now)
	for id, at := range r.TokenUses {
		p.credentials.RecordUse(id, min(at, now))
	}
	for node, at := range r.Seen {
		p.sightings.add(node, min(at, now), now)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	_, known := p.reports[r.Incarnation]
	p.reports[r.Incarnation] = r
	return !known
}

// knownReports returns the latest reports of the other nodes. On an embedded server p is nil, and there are none.
func (p *peerHealth) knownReports() []nodeReport {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.reports, func(_ events.Incarnation, r nodeReport) bool { return time.Since(r.received) > reportLifetime })
	return slices.SortedFunc(maps.Values(p.reports), compareReports)
}

// refreshReports requests a new report from each other node, and then returns the latest reports.
// Like knownReports, it accepts a nil p.
func (p *peerHealth) refreshReports(ctx context.Context) []nodeReport {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for _, r := range p.knownReports() {
		requests.Go(func() {
			msg, err := p.conn.RequestWithContext(ctx, p.subjectForIncarnation(r.Incarnation), nil)
			if err == nil {
				p.record(msg.Data)
			} else if errors.Is(err, nats.ErrNoResponders) { // The node has stopped.
				p.mu.Lock()
				defer p.mu.Unlock()
				delete(p.reports, r.Incarnation)
			}
		})
	}
	requests.Wait()
	return p.knownReports()
}

// listOlderNodes names the running nodes that cannot write the newest log format.
func (n *Node) listOlderNodes(ctx context.Context) (names []string) {
	for _, r := range n.peers.refreshReports(ctx) {
		if r.LogFormat < events.NewestLogFormat {
			names = append(names, r.Node+" ("+r.Program+")")
		}
	}
	return names
}

func compareReports(a, b nodeReport) int {
	return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Incarnation, b.Incarnation))
}

// prefixWithNodeNames collects the lines that linesOf returns for each report and removes
// duplicates. It prefixes each line with the names of the nodes that reported it.
func prefixWithNodeNames(reports []nodeReport, linesOf func(nodeReport) []string) (lines []string) {
	nodes := map[string][]string{}
	for _, r := range reports {
		for _, line := range linesOf(r) {
			if nodes[line] == nil {
				lines = append(lines, line)
			}
			nodes[line] = append(nodes[line], r.Node)
		}
	}
	for i, line := range lines {
		noun := "node "
		if len(nodes[line]) > 1 {
			noun = "nodes "
		}
		lines[i] = noun + strings.Join(nodes[line], ", ") + ": " + line
	}
	return lines
}
