package embedded

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/feed"
)

// standing answers the questions about the node's status. For the projection's queries, it provides the
// part that is the same for every user.
type standing struct {
	*health
	js      jetstream.JetStream
	feed    *feed.Feed
	sending *sender
}

// Acknowledged tells the projection's queries which entry they must wait for.
func (st standing) Acknowledged() uint64 { return st.store.Acknowledged() }

// Distrust is called if a query finds damage in the log.
func (st standing) Distrust(reason string) { st.ledger.Distrust(reason) }

// Waits tells the projection's lists why admitted effects wait.
func (st standing) Waits(s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	return st.sending.waits(s, now)
}

// Fingerprint tells the projection's lists with which secrets an effect would be sent.
func (st standing) Fingerprint(c *operation.Contract) events.Digest {
	return st.sending.currentFingerprint(c)
}

// Standing returns the node's standing without any findings, and refreshes the reports of the other
// nodes.
func (st standing) Standing() projector.Standing {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	v := st.snapshot()
	v.Feed = st.feed.Status(ctx)
	if v.Feed.Behind == 0 {
		v.FeedLate = 0
	}
	s := projector.Standing{Trusted: v.Distrusted == "", Reason: v.Distrusted, ClockTrusted: !v.IsBlockedByClock(), Standby: v.IsStandby, Dispatching: v.Dispatching,
		Node: st.self.Node, Program: site.Program, LogBytes: st.capacity.LogBytes(ctx), Intake: st.queue.Status(ctx), Heads: st.checkpoints.Status(ctx, st.ledger.HasWriter()), Feed: v.Feed}
	s.Feed.Reason = v.FeedReason()
	if !s.Intake.Serving && !s.Standby || st.queue.Outage() != nil {
		st.queue.Check(ctx)
	}
	if slices.ContainsFunc(st.peers.refreshReports(context.Background()), func(r nodeReport) bool { return r.ClockStepped }) {
		s.ClockTrusted = false
	}
	return s
}

// withFindings is middleware that completes a status reply with the findings and the waiting
// effects that the caller may see, and with the node list.
func (st standing) withFindings(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if status, ok := reply.(*wire.Status); ok {
			reader := monitor.ReaderOf(st.store.NewestState(), aggregate.Caller(r.Caller))
			status.Held = st.sending.held.Backlog(ctx, reader)
			found, v := st.describeFindings(reader, status.Held), st.marks.Verdict()
			status.Troubles, status.Warnings, status.Findings, status.Ends = found.Troubles, found.Warnings, found.Findings, found.Ends
			status.Trusted, status.Cause, status.Reason, status.Remedy = v.MayWrite(), v.Cause, v.Reason, v.Remedy
			status.Marks = st.markStatuses(ctx, aggregate.Caller(r.Caller))
			if st.peers != nil {
				status.Nodes = st.nodeStatuses()
			}
		}
		return reply, refusal
	}
}

// markStatuses returns the marks of every running node and the marks that they share, if the caller
// is an operator or an auditor.
func (st standing) markStatuses(ctx context.Context, caller aggregate.Caller) (all []wire.MarkStatus) {
	state := st.store.NewestState()
	if u, ok := state.User(caller.Actor()); !ok || u.Role != events.RoleOperator && u.Role != events.RoleAuditor {
		return nil
	}
	found, _ := trust.MarksOfPeers([]marks.Peer{{Node: st.self.Node, Marks: st.marks.OwnMarks()}})
	found = append(found, marksOfReports(st.peers.knownReports())...)
	if end := st.marks.ArchiveEnd(); end != nil {
		found = append(found, *end)
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	published, _ := trust.ReadStreamMarks(ctx, st.js, st.dir.Home.LedgerID())
	for _, m := range append(found, published...) {
		s := wire.MarkStatus{Name: string(m.Kind), Node: m.Node, Location: m.Location, Seq: m.Seq}
		if m.Seq > 0 {
			s.AgeMS = max(0, st.ledger.Instant().Sub(m.Time).Milliseconds())
		}
		all = append(all, s)
	}
	return all
}

// serveFindings returns a handler that replies with the problems, warnings and pauses of all tenants,
// for the owner's `doctor`.
func (st standing) serveFindings(queries *projector.Queries) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var reply struct {
			findingList
			Pauses []wire.Pause `json:"pauses,omitempty"`
		}
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		_ = queries.Fresh(ctx) // a log that does not respond is itself a finding
		reply.findingList = st.describeFindings(monitor.Owner(), st.sending.held.Backlog(r.Context(), monitor.Owner()))
		reply.Ends = walltime.Convert(st.store.NewestState().Head().Clock, reply.Ends)
		reply.Pauses = st.store.NewestState().AllPauses()
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(events.CanonicalOf(reply)) // Write fails only if the client has gone.
	}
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
func (h *health) describeFindings(r monitor.Reader, backlog []wire.Held) (l findingList) {
	v, others := h.snapshot(), h.peers.knownReports()
	v.Backlog = backlog
	own := v.Findings(r)
	l.Findings, l.Ends = monitor.List(own, h.self.Node), v.Ends(r)
	if len(others) == 0 {
		l.Troubles, l.Warnings = monitor.Lines(own, func(f monitor.Finding) bool { return !f.Dedicated })
		return l
	}
	for _, report := range others {
		l.Findings = append(l.Findings, report.Findings...)
	}
	all := append(others, h.reportOf(&v))
	slices.SortFunc(all, compareReports)
	troubles, warnings := monitor.Lines(own, func(f monitor.Finding) bool { return !f.Dedicated && !f.Local })
	l.Troubles = append(prefixWithNodeNames(all, func(r nodeReport) []string { return r.Troubles }), troubles...)
	l.Warnings = append(prefixWithNodeNames(all, func(r nodeReport) []string { return r.Warnings }), warnings...)
	return l
}

// describeForConsole returns the findings that a user of the console may see.
func (h *health) describeForConsole(c aggregate.Caller) console.Health {
	v := h.snapshot()
	shown, all := console.Health{Node: h.self.Node, Standby: !h.ledger.HasWriter()}, v.Findings(monitor.ReaderOf(v.State, c))
	shown.Lacks, _ = monitor.Lines(all, func(f monitor.Finding) bool { return f.Unready })
	troubles, warnings := monitor.Lines(all, func(f monitor.Finding) bool { return !f.Unready && !f.Listed })
	shown.Warnings = slices.Concat(troubles, warnings, prefixWithNodeNames(h.peers.knownReports(), func(r nodeReport) []string { return slices.Concat(r.Troubles, r.Warnings) }))
	for _, f := range all {
		if f.Failure != nil {
			shown.Failing = append(shown.Failing, *f.Failure)
		}
		if f.Dropped != nil {
			shown.Dropped = f.Dropped
		}
	}
	return shown
}

// nodeStatuses returns the status of every node that reports its health, or that is recorded in the
// log and has neither been replaced nor been gone for a week.
func (h *health) nodeStatuses() (all []wire.NodeStatus) {
	reports := append(h.peers.knownReports(), h.report())
	slices.SortFunc(reports, compareReports)
	for _, r := range reports {
		all = append(all, wire.NodeStatus{Node: r.Node, Reporting: true, Program: r.Program, Leader: r.Leader, Ready: r.Ready})
	}
	head := h.store.Projection.State().Head()
	for name, life := range head.Nodes {
		isOrReplaces := func(r nodeReport) bool { return r.Node == name || r.Replaced.Has(name, head) }
		if !slices.ContainsFunc(reports, isOrReplaces) && !h.peers.sightings.isGone(name, life, h.ledger.Instant()) {
			all = append(all, wire.NodeStatus{Node: name})
		}
	}
	slices.SortStableFunc(all, func(a, b wire.NodeStatus) int { return strings.Compare(a.Node, b.Node) })
	return all
}

// absentNodes returns the nodes that the status lists as not reporting.
func (h *health) absentNodes() (names []string) {
	if h.peers == nil {
		return nil
	}
	for _, s := range h.nodeStatuses() {
		if !s.Reporting {
			names = append(names, s.Node)
		}
	}
	return names
}
