package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// verbHealth is the verb under which every node publishes its [nodeReport]. To request a specific
// node's report, append "-" and the node's incarnation to the subject.
const verbHealth wire.NodeVerb = "health"

const (
	// reportTimeout limits how long an unresponsive node can delay the reply to a status request.
	reportTimeout = 500 * time.Millisecond
	// reportLifetime is how long the last report of an unresponsive node remains valid.
	reportLifetime = 5 * healthInterval
)

// A nodeReport contains a node's local findings, which other nodes cannot observe.
type nodeReport struct {
	Node         string             `json:"node"`
	Incarnation  events.Incarnation `json:"incarnation"`
	Program      string             `json:"program"`
	Leader       bool               `json:"leader,omitzero"`
	Ready        bool               `json:"ready,omitzero"`
	ClockStepped bool               `json:"clock_stepped,omitzero"`
	Troubles     []string           `json:"troubles,omitempty"`
	Warnings     []string           `json:"warnings,omitempty"`

	received time.Time
}

// peerHealth exchanges reports with the other nodes, so that the ledger's status does not depend on
// which node replies.
type peerHealth struct {
	conn    *nats.Conn
	subject string
	self    events.Incarnation
	own     func() nodeReport

	mu      sync.Mutex
	reports map[events.Incarnation]nodeReport
}

func (p *peerHealth) subjectOf(i events.Incarnation) string { return p.subject + "-" + string(i) }

// listen subscribes to the health subjects until the connection is closed, and announces this node
// to the other nodes.
func (p *peerHealth) listen() error {
	_, err := p.conn.Subscribe(p.subjectOf(p.self), func(msg *nats.Msg) {
		if strings.HasPrefix(msg.Reply, wire.InboxPrefix) {
			_ = msg.Respond(events.CanonicalOf(p.own())) // the caller falls back on the last report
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
	_ = p.conn.Publish(p.subject, events.CanonicalOf(r)) // the next report replaces a lost one
}

// record stores another node's report, and reports whether that node is new.
func (p *peerHealth) record(data []byte) (isNew bool) {
	var r nodeReport
	if json.Unmarshal(data, &r) != nil || r.Incarnation == p.self {
		return false
	}
	r.received = time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	_, known := p.reports[r.Incarnation]
	p.reports[r.Incarnation] = r
	return !known
}

// knownReports returns the latest reports of the other nodes.
func (p *peerHealth) knownReports() []nodeReport {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.reports, func(_ events.Incarnation, r nodeReport) bool { return time.Since(r.received) > reportLifetime })
	return slices.SortedFunc(maps.Values(p.reports), compareReports)
}

// refreshReports requests a new report from each other node, and then returns the latest reports.
func (p *peerHealth) refreshReports(ctx context.Context) []nodeReport {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for _, r := range p.knownReports() {
		requests.Go(func() {
			msg, err := p.conn.RequestWithContext(ctx, p.subjectOf(r.Incarnation), nil)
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

func compareReports(a, b nodeReport) int {
	return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Incarnation, b.Incarnation))
}

// withNodeNames returns the distinct lines of the reports, each prefixed with the names of the
// nodes that reported it.
func withNodeNames(reports []nodeReport, linesOf func(nodeReport) []string) (lines []string) {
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
