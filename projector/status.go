package projector

import (
	"context"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// status answers ledger.status. Effects are counted in the caller's tenant, by
// the state that the log has recorded; usage is the whole ledger's.
func (q *Queries) status(ctx context.Context, c aggregate.Caller, _ wire.EmptyRequest) (any, *wire.Error) {
	standing := q.standingOnceFresh(ctx)
	state := q.projection.State()
	if _, known := state.User(c.Actor()); !known {
		return nil, wire.NotInTable()
	}
	head := state.Head()
	_, _, revision := state.Policy()
	out := &wire.Status{
		LedgerID: head.LedgerID, Stream: wire.LogStream, Store: head.Store, StoreFingerprint: head.Fingerprint, Position: head.Last, Seq: head.Seq,
		Trusted: standing.Trusted, Reason: standing.Reason, Newer: eventlog.SaysNewer(standing.Reason), ClockTrusted: standing.ClockTrusted, Dispatching: standing.Dispatching,
		Node: standing.Node, Program: standing.Program, Standby: standing.Standby, Format: state.Format(), PolicyRevision: revision, UsersRevision: state.AccessRevision(), Limits: head.Limits,
		Usage:   wire.Usage{EffectRecords: int64(state.EffectCount()), LiveBytes: head.LiveBytes, LogBytes: standing.LogBytes},
		Effects: map[wire.State]int64{}, Intake: standing.Intake, Heads: standing.Heads, Feed: standing.Feed, Troubles: linesOf(standing.Troubles), Warnings: linesOf(standing.Warnings), Time: q.projection.now(state),
	}
	state.EachTotal(func(t *aggregate.Total) bool {
		for _, s := range wire.States() {
			if n := t.In(s); t.Tenant == c.Tenant && n > 0 {
				out.Effects[s] += n
			}
		}
		return true
	})
	return out, nil
}

// standingOnceFresh is how the node stands, and waits meanwhile as [Queries.Fresh] does. The status is what
// people ask for when the log or the projection hangs: the two waits do not add up, and nothing is refused.
func (q *Queries) standingOnceFresh(ctx context.Context) Standing {
	ctx, cancel := context.WithTimeout(ctx, freshness)
	defer cancel()
	go func() { defer cancel(); _ = q.Fresh(ctx) }()
	standing := q.node.Standing()
	<-ctx.Done()
	return standing
}

func linesOf(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}
