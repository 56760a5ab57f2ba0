package embedded

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// Ready returns the node's serving status.
func (n *Node) Ready() Ready {
	v := n.marks.Verdict()
	return Ready{Ready: true, Trusted: v.MayWrite(), Cause: v.Cause, Reason: v.Reason, Remedy: v.Remedy, Newer: v.Cause == wire.CauseNewer,
		Standby: !n.ledger.HasWriter(), NATSURL: n.connections.URL,
		LedgerID: string(n.dir.Home.LedgerID()), Data: n.dir.Home.Dir(), ConsoleURL: n.announcer.consoleURL, APIURL: n.announcer.apiURL, MetricsURL: n.metricsURL()}
}

// Name returns the name that identifies this node in the log.
func (n *Node) Name() string { return n.self.Node }

// Writes reports whether this node is the leader.
func (n *Node) Writes() bool { return n.ledger.IsLeader() }

// Acknowledged returns the sequence number of the last entry that any node may have acknowledged to
// a caller. If the log does not respond, it returns the last sequence number that this node knows
// of. While the log is untrusted, it returns 0, because no new entries are acknowledged in that
// state.
func (n *Node) Acknowledged() uint64 {
	ledger := n.ledger
	if ledger.Distrusted() != "" {
		return 0
	}
	seq := ledger.State().Seq()
	if !n.connections.IsShared() {
		return seq
	}
	for range 2 { // retry once, in case this process stalled and missed the reply
		if last, err := n.store.lastSeq(time.Second); err == nil {
			return max(seq, last)
		}
	}
	return seq
}

// Distrust marks the ledger as untrusted, which permanently stops this node from writing. Code that
// reads the log calls Distrust when it finds damage.
func (n *Node) Distrust(reason string) { n.ledger.Distrust(reason) }

// Standing returns the parts of the ledger's status that the projection cannot provide. It includes
// the findings of all tenants.
func (n *Node) Standing() projector.Standing {
	s := sharedStanding{n}.Standing()
	found := n.describeFindings(monitor.Owner(), n.held.Backlog(context.Background(), monitor.Owner()))
	s.Troubles, s.Warnings = strings.Join(found.Troubles, "\n"), strings.Join(found.Warnings, "\n")
	return s
}

// omissionsOfLog returns the reason why any answer from this node's log may be incomplete, if there is one.
func (n *Node) omissionsOfLog() []wire.Omission {
	if n.ledger.Distrusted() == "" {
		return nil
	}
	return []wire.Omission{wire.OmitsUntrusted}
}

// withOmissionsOfLog wraps the handler of `effect.list`.
func (n *Node) withOmissionsOfLog(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if list, isList := reply.(*wire.List[*wire.Effect]); isList {
			list.MayOmit = append(list.MayOmit, n.omissionsOfLog()...)
		}
		return reply, refusal
	}
}

// sharedStanding provides the part of a node's standing that is the same for every user.
type sharedStanding struct{ *Node }

// Standing returns the node's standing without any findings, and refreshes the reports of the other
// nodes.
func (n sharedStanding) Standing() projector.Standing {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	v := n.healthSnapshot()
	v.Feed = n.feed.Status(ctx)
	if v.Feed.Behind == 0 {
		v.FeedLate = 0
	}
	s := projector.Standing{Trusted: v.Distrusted == "", Reason: v.Distrusted, ClockTrusted: !v.IsBlockedByClock(), Standby: v.IsStandby, Dispatching: v.Dispatching,
		Node: n.self.Node, Program: site.Program, LogBytes: n.capacity.logBytes(ctx), Intake: n.queue.status(ctx), Heads: n.checkpoints.Status(ctx, n.ledger.HasWriter()), Feed: v.Feed}
	s.Feed.Reason = v.FeedReason()
	if !s.Intake.Serving && !s.Standby || n.queue.outage.Load() != nil {
		n.checkQueue(ctx)
	}
	if n.peers != nil && slices.ContainsFunc(n.peers.refreshReports(context.Background()), func(r nodeReport) bool { return r.ClockStepped }) {
		s.ClockTrusted = false
	}
	return s
}

// A findingList has the findings of all nodes. Troubles and Warnings repeat them as lines, except for
// those that have a dedicated field in a status.
type findingList struct {
	Findings []wire.Finding `json:"findings,omitempty"`
	Troubles []string       `json:"troubles,omitempty"`
	Warnings []string       `json:"warnings,omitempty"`
	Ends     []wire.End     `json:"ends,omitempty"`
}

// describeFindings returns the findings that the reader may see.
func (n *Node) describeFindings(r monitor.Reader, backlog []wire.Held) (l findingList) {
	v, others := n.healthSnapshot(), n.peerReports()
	v.Backlog = backlog
	own := v.Findings(r)
	l.Findings, l.Ends = monitor.List(own, n.self.Node), v.Ends(r)
	if len(others) == 0 {
		l.Troubles, l.Warnings = monitor.Lines(own, func(f monitor.Finding) bool { return !f.Dedicated })
		return l
	}
	for _, report := range others {
		l.Findings = append(l.Findings, report.listFindings()...)
	}
	all := append(others, n.buildReportFromView(&v))
	slices.SortFunc(all, compareReports)
	troubles, warnings := monitor.Lines(own, func(f monitor.Finding) bool { return !f.Dedicated && !f.Local })
	l.Troubles = append(prefixWithNodeNames(all, func(r nodeReport) []string { return r.Troubles }), troubles...)
	l.Warnings = append(prefixWithNodeNames(all, func(r nodeReport) []string { return r.Warnings }), warnings...)
	return l
}

// peerReports returns the latest reports of the other nodes, if there are any.
func (n *Node) peerReports() []nodeReport {
	if n.peers == nil {
		return nil
	}
	return n.peers.knownReports()
}

// serveFindings replies with the problems, warnings and pauses of all tenants, for the owner's
// `doctor`.
func (n *Node) serveFindings(w http.ResponseWriter, r *http.Request) {
	var reply struct {
		findingList
		Pauses []wire.Pause `json:"pauses,omitempty"`
	}
	ctx, cancel := context.WithTimeout(r.Context(), time.Second)
	defer cancel()
	_ = n.queries.Fresh(ctx) // a log that does not respond is itself a finding
	reply.findingList = n.describeFindings(monitor.Owner(), n.held.Backlog(r.Context(), monitor.Owner()))
	reply.Ends = walltime.Convert(n.newestState().Head().Clock, reply.Ends)
	reply.Pauses = n.newestState().AllPauses()
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(events.CanonicalOf(reply)) // Write fails only if the client has gone.
}

func (n *Node) buildReport() nodeReport {
	v := n.healthSnapshot()
	return n.buildReportFromView(&v)
}

func (n *Node) buildReportFromView(v *monitor.View) nodeReport {
	r := nodeReport{Node: n.self.Node, Incarnation: n.self.Incarnation, Program: site.Program,
		Leader: v.Leads && v.Distrusted == "", Ready: v.Ready(), ClockStepped: v.IsBlockedByClock(), Marks: n.marks.OwnMarks()}
	r.LogFormat, r.Replaced = events.NewestLogFormat, n.marks.Memory().Replaced
	r.LacksKeys, r.TaskRefusals = n.keys.lacksAny.Load(), n.monitor.Tasks.Recent(v.Now)
	r.Equipment, r.TokenUses = n.equipment.Load(), v.TokenUses()
	r.Refusals = attention.LatestRefusals(n.ownRefusals())
	local := v.LocalFindings()
	r.Findings = monitor.List(local, r.Node)
	r.Troubles, r.Warnings = monitor.Lines(local, func(monitor.Finding) bool { return true })
	return r
}

// withFindings is middleware that completes a status reply with the findings and the waiting
// effects that the caller may see, and with the node list.
func (n *Node) withFindings(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if status, ok := reply.(*wire.Status); ok {
			reader := monitor.ReaderOf(n.newestState(), aggregate.Caller(r.Caller))
			status.Held = n.held.Backlog(ctx, reader)
			found, v := n.describeFindings(reader, status.Held), n.marks.Verdict()
			status.Troubles, status.Warnings, status.Findings, status.Ends = found.Troubles, found.Warnings, found.Findings, found.Ends
			status.Trusted, status.Cause, status.Reason, status.Remedy = v.MayWrite(), v.Cause, v.Reason, v.Remedy
			status.Marks = n.markStatuses(ctx, aggregate.Caller(r.Caller))
			if n.peers != nil {
				status.Nodes = n.nodeStatuses()
			}
		}
		return reply, refusal
	}
}

// nodeStatuses returns the status of every node that reports its health, or that is recorded in the
// log and has neither been replaced nor been gone for a week.
func (n *Node) nodeStatuses() (all []wire.NodeStatus) {
	reports := append(n.peers.knownReports(), n.buildReport())
	slices.SortFunc(reports, compareReports)
	for _, r := range reports {
		all = append(all, wire.NodeStatus{Node: r.Node, Reporting: true, Program: r.Program, Leader: r.Leader, Ready: r.Ready})
	}
	head := n.store.projection.State().Head()
	for name, life := range head.Nodes {
		isOrReplaces := func(r nodeReport) bool { return r.Node == name || r.Replaced.Has(name, head) }
		if !slices.ContainsFunc(reports, isOrReplaces) && !n.peers.sightings.isGone(name, life, n.ledger.Instant()) {
			all = append(all, wire.NodeStatus{Node: name})
		}
	}
	slices.SortStableFunc(all, func(a, b wire.NodeStatus) int { return strings.Compare(a.Node, b.Node) })
	return all
}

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
