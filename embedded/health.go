package embedded

import (
	"context"
	"time"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/capacity"
	"github.com/effectd/effectd/embedded/internal/checkpointer"
	"github.com/effectd/effectd/embedded/internal/keys"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/queue"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// health collects what the node's components report about themselves, and exchanges it with the other nodes.
type health struct {
	self        events.Dispatcher
	dir         *site.Directory
	connections *site.Connections
	ledger      *leadership.Authority
	member      *leadership.Member
	store       *store.Store
	marks       *safeguard.Guard
	keys        *keys.Follower
	capacity    *capacity.Meter
	queue       *queue.Queue
	checkpoints *checkpointer.Checkpointer
	backups     *backups
	monitor     *monitor.Monitor
	peers       *peerHealth

	consumers *consumerWatch
	equipment *equipmentWatch
	ends      *endWatch
	// parts add each component's facts and problems to a view. None of them contacts a server.
	parts []func(*monitor.View)
}

// snapshot returns the node's health without contacting any server. To avoid duplicates, it leaves out
// failed appends and refused requests if another problem explains them.
func (h *health) snapshot() monitor.View {
	at, clock := h.ledger.Now()
	verdict := h.marks.Verdict()
	v := monitor.View{State: h.store.Projection.State(), Now: at, Units: h.dir.Config.DisplayUnits(), Distrusted: verdict.Reason, Cause: verdict.Cause, Remedy: verdict.Remedy,
		DataDir: h.dir.Home.Dir(), ClockTrusted: clock, Leads: h.ledger.IsLeader(), IsStandby: !h.ledger.HasWriter(), Leaderless: h.member.IsLeaderless(),
		Node: h.self.Node, Problems: h.monitor.Current(), TaskRefusals: h.monitor.Tasks.Recent(at)}
	if pool := h.connections.Pool; pool != nil {
		v.ConnectError = pool.ConnectError()
	}
	for _, describe := range h.parts {
		describe(&v)
	}
	if !v.ExplainsAppends() && h.ledger.HasWriter() {
		v.Problems = append(v.Problems, h.monitor.Appends.Problems(v.State.Seq())...)
	}
	if !v.ExplainsRefusals() {
		v.Problems = append(v.Problems, h.monitor.Refusals.Problems()...)
	}
	if b := h.backups.current; b != nil {
		v.Problems = append(v.Problems, b.QueueProblems()...)
	}
	for _, r := range h.peers.knownReports() {
		v.TaskRefusals = append(v.TaskRefusals, r.TaskRefusals...)
	}
	return v
}

func (h *health) describePolicyCheck(v *monitor.View) {
	if l := h.ledger.Writer(); l != nil && l.IsApplyingPolicy() {
		v.Problems = append(v.Problems, monitor.Problem{Check: "policy", Warning: true, Message: "the waiting effects are still being checked against " +
			"the current policy; those that it does not allow are not sent, but some may not have ended yet"})
	}
}

// unreadyReasons returns why this node is not ready, or nil if it is ready.
func (h *health) unreadyReasons() (all []string) {
	v := h.snapshot()
	for _, f := range v.LocalFindings() {
		if f.Unready {
			all = append(all, f.Message)
		}
	}
	return all
}

// run periodically re-evaluates the node's problems until ctx is canceled.
func (h *health) run(ctx context.Context) {
	// conditions is a snapshot of the node's role, limits and connection state. When any of these
	// changes, the failures recorded before the change are discarded.
	type conditions struct {
		leads      bool
		limits     events.Limits
		reconnects uint64
	}
	read := func() conditions {
		return conditions{h.ledger.IsLeader(), h.ledger.State().Head().Limits, h.connections.Ledger.Stats().Reconnects}
	}
	if v := h.snapshot(); v.OpenContradictions() > 0 {
		h.dir.Options.Logger.Error("the ledger has open contradictions; run effectd list --contradicted", "count", v.OpenContradictions())
	}
	h.logUnfinishedRestore()
	defer h.queue.SaveRefusals()
	for before := read(); wait.For(ctx, wait.UntilTick(site.HealthInterval)); {
		if now := read(); now != before {
			before = now
			h.monitor.Appends.Forget()
			h.monitor.Refusals.Forget()
		}
		h.checkHeadSigning()
		h.capacity.CheckStore()
		h.queue.SaveRefusals()
		v := h.snapshot()
		if v.ExplainsRefusals() {
			h.monitor.Refusals.Explain()
		}
		if h.peers != nil {
			h.peers.publish(h.reportOf(&v))
			for _, r := range h.peers.knownReports() {
				h.marks.NoteRunning(r.Node)
			}
			if err := h.peers.sightings.save(); err != nil {
				h.dir.Options.Logger.Warn("cannot record when the other nodes were last seen", "error", err)
			}
		}
	}
}

// headSigningGrace is how long the leader can be unable to sign heads before it reports a
// problem.
const headSigningGrace = time.Minute

// checkHeadSigning raises a problem if this node is the leader and cannot sign heads, or if the
// signing key was rotated on this standby and the leader still uses the previous key.
func (h *health) checkHeadSigning() {
	problem := monitor.Problem{Check: "heads", Warning: true}
	switch reason := h.checkpoints.CannotSignReason(); {
	case h.ledger.IsLeader() && reason != "":
		problem.Message, problem.After = "log heads are not being signed: "+reason, headSigningGrace
	case !h.ledger.HasWriter() && h.checkpoints.HasUnusedKey():
		problem.Message = "the signing key was rotated on this standby, but the leader still signs with the previous key; " +
			"stop the other nodes, and keep them stopped until this node has become the leader"
	}
	h.monitor.Update(problem)
}

// logUnfinishedRestore logs the steps that remain after a confirmed restore.
func (h *health) logUnfinishedRestore() {
	v := h.snapshot()
	if v.Distrusted != "" {
		return
	}
	v.State = h.store.NewestState() // the projection may not have the confirmation yet
	for _, f := range v.BlockedFindings() {
		h.dir.Options.Logger.Warn("an operation refuses new effects", "reason", f.Message)
	}
	for _, p := range restoredProblems(h.dir) {
		h.dir.Options.Logger.Warn("the ledger is not backed up", "reason", p.Message)
	}
}

func (h *health) report() nodeReport {
	v := h.snapshot()
	return h.reportOf(&v)
}

func (h *health) reportOf(v *monitor.View) nodeReport {
	r := nodeReport{Node: h.self.Node, Incarnation: h.self.Incarnation, Program: site.Program,
		Leader: v.Leads && v.Distrusted == "", Ready: v.Ready(), ClockStepped: v.IsBlockedByClock(), Marks: h.marks.OwnMarks()}
	r.LogFormat, r.Replaced = events.NewestLogFormat, h.marks.Memory().Replaced
	r.LacksKeys, r.TaskRefusals = h.keys.LacksAny(), h.monitor.Tasks.Recent(v.Now)
	r.Equipment, r.TokenUses = h.equipment.own.Load(), v.TokenUses()
	r.Refusals = attention.LatestRefusals(h.queue.OwnRefusals())
	local := v.LocalFindings()
	r.Findings = monitor.List(local, r.Node)
	r.Troubles, r.Warnings = monitor.Lines(local, func(monitor.Finding) bool { return true })
	return r
}
