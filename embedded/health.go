package embedded

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// headSigningGrace is how long the leader can be unable to sign heads before it reports a
// problem.
const headSigningGrace = time.Minute

// watchHealth periodically re-evaluates the node's problems until ctx is canceled.
func (n *Node) watchHealth(ctx context.Context) {
	// conditions is a snapshot of the node's role, limits and connection state. When any of these
	// changes, the failures recorded before the change are discarded.
	type conditions struct {
		leads      bool
		limits     events.Limits
		reconnects uint64
	}
	read := func() conditions {
		return conditions{n.Writes(), n.ledger.State().Head().Limits, n.connections.Ledger.Stats().Reconnects}
	}
	if v := n.healthSnapshot(); v.OpenContradictions() > 0 {
		n.logger.Error("the ledger has open contradictions; run effectd list --contradicted", "count", v.OpenContradictions())
	}
	n.logUnfinishedRestore()
	defer n.saveRefusals()
	for before := read(); wait.For(ctx, wait.UntilTick(site.HealthInterval)); {
		if now := read(); now != before {
			before = now
			n.monitor.Appends.Forget()
			n.monitor.Refusals.Forget()
		}
		n.checkHeadSigning()
		n.checkStore()
		n.saveRefusals()
		v := n.healthSnapshot()
		if v.ExplainsRefusals() {
			n.monitor.Refusals.Explain()
		}
		if n.peers != nil {
			n.peers.publish(n.buildReportFromView(&v))
			for _, r := range n.peers.knownReports() {
				n.marks.NoteRunning(r.Node)
			}
			if err := n.peers.sightings.save(); err != nil {
				n.logger.Warn("cannot record when the other nodes were last seen", "error", err)
			}
		}
	}
}

// checkHeadSigning raises a problem if this node is the leader and cannot sign heads, or if the
// signing key was rotated on this standby and the leader still uses the previous key.
func (n *Node) checkHeadSigning() {
	problem := monitor.Problem{Check: "heads", Warning: true}
	switch reason := n.checkpoints.CannotSignReason(); {
	case n.Writes() && reason != "":
		problem.Message, problem.After = "log heads are not being signed: "+reason, headSigningGrace
	case !n.ledger.HasWriter() && n.checkpoints.HasUnusedKey():
		problem.Message = "the signing key was rotated on this standby, but the leader still signs with the previous key; " +
			"stop the other nodes, and keep them stopped until this node has become the leader"
	default:
		n.monitor.Clear(problem.Check)
		return
	}
	n.monitor.Raise(problem)
}

// problems returns the node's current problems. To avoid duplicates, it leaves out failed appends
// and refused requests if v already contains a problem that explains them.
func (n *Node) problems(v *monitor.View) []monitor.Problem {
	all := append(n.monitor.Current(), restoredProblems(n.dir)...)
	all = append(all, n.equipment.Load().compare(n.dir.Name(), n.ledger.IsLeader(), n.peerReports())...)
	if err := n.store.projection.Fault(); err != nil {
		all = append(all, monitor.Problem{Check: projectionCheck,
			Message: "the projection is being repaired from the log; until the repair is complete, effect histories are " +
				"unavailable, requests about finished or waiting effects may fail, and a large backlog is not sent: " + err.Error()})
	}
	if l := n.ledger.Writer(); l != nil && l.IsApplyingPolicy() {
		all = append(all, monitor.Problem{Check: "policy", Warning: true, Message: "the waiting effects are still being checked against " +
			"the current policy; those that it does not allow are not sent, but some may not have ended yet"})
	}
	if n.backup != nil && v.Distrusted == "" {
		all = slices.Concat(all, n.generationProblems(), n.backup.DelayProblems())
	}
	if !v.ExplainsAppends() && n.ledger.HasWriter() {
		all = append(all, n.monitor.Appends.Problems(v.State.Seq())...)
	}
	all = append(all, n.monitor.Queue.Problems(v.Now)...)
	v.Problems = all
	if !v.ExplainsRefusals() {
		all = append(all, n.monitor.Refusals.Problems()...)
	}
	return all
}

// filterAppendFailure returns err if it shows that the log cannot store entries, and nil otherwise.
func filterAppendFailure(ctx context.Context, err error) error {
	if ctx.Err() == nil && !errors.Is(err, eventlog.ErrConflict) && !errors.Is(err, eventlog.ErrTooLarge) {
		return err
	}
	return nil
}

// recordReply records a reply in m.
func recordReply(ctx context.Context, m *monitor.Monitor, r endpoint.Request, refusal *wire.Error) {
	if refusal != nil {
		m.Refused(refusal.Code)
	}
	switch {
	case refusal != nil && refusal.Code == wire.CapacityExhausted:
		var request struct {
			Operation events.OperationName `json:"operation"`
		}
		// The error is ignored, because not every request specifies an operation.
		_ = json.Unmarshal(r.Body, &request)
		m.Refusals.Full(request.Operation, refusal)
	case ctx.Err() == nil:
		// Skip the reply if ctx is canceled, because then the caller has given up or the node
		// is stopping.
		m.Refusals.Replied(r.Verb, refusal)
	}
}

// reportConfigProblem raises the problem of the configuration files, or clears it if message is
// empty.
func (n *Node) reportConfigProblem(message string) {
	const check = "configuration"
	if message == "" {
		n.monitor.Clear(check)
	} else {
		// In the data directory, `policy apply` fails instead.
		isWarning := !n.dir.Options.Watch && n.dir.Home.ConfigName() == ""
		n.monitor.Raise(monitor.Problem{Check: check, Message: message, Warning: isWarning})
	}
}
