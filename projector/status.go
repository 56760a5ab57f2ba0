package projector

import (
	"context"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// getStatus handles a `ledger.status` request. It counts the effects in the caller's tenant,
// grouped by the state that is recorded in the log, and reports the resource usage of the whole
// ledger.
func (q *Queries) getStatus(ctx context.Context, c aggregate.Caller, _ wire.EmptyRequest) (any, *wire.Error) {
	q.tryCatchUp(ctx)
	state := q.projection.State()
	if _, known := state.User(c.Actor()); !known {
		return nil, wire.NotInTable()
	}
	head, standing := state.Head(), q.node.Standing()
	_, _, revision := state.Policy()
	out := &wire.Status{
		LedgerID: head.LedgerID, Stream: wire.LogStream, Store: head.Store, StoreFingerprint: head.Fingerprint, Position: head.Last, Seq: head.Seq,
		Trusted: standing.Trusted, Reason: standing.Reason, Newer: eventlog.SaysNewer(standing.Reason), ClockTrusted: standing.ClockTrusted, Dispatching: standing.Dispatching,
		Node: standing.Node, Program: standing.Program, Standby: standing.Standby, Format: state.Format(), PolicyRevision: revision, UsersRevision: state.AccessRevision(), Limits: head.Limits,
		Usage:   wire.Usage{EffectRecords: int64(state.EffectCount()), LiveBytes: head.LiveBytes, LogBytes: standing.LogBytes},
		Effects: map[wire.State]int64{}, Intake: standing.Intake, Heads: standing.Heads, Feed: standing.Feed, Troubles: splitLines(standing.Troubles), Warnings: splitLines(standing.Warnings), Time: q.projection.now(state),
		ClockOffsetMS: head.Clock.Latest().OffsetMS,
	}
	for g := head.Gap; g != nil; g = g.Before {
		out.Gaps = append(out.Gaps, wire.Gap{From: g.From, ConfirmedAt: g.Since})
	}
	out.Pauses, out.Held = state.PausesSeenBy(c), state.PausedBacklog(c.Tenant)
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

// statusTimeout limits how long a status request waits for the projection to catch up. The timeout
// is short because the status is most useful to operators when the log or the projection is stuck.
const statusTimeout = time.Second

// tryCatchUp is like [Queries.Fresh], but gives up after statusTimeout and never fails.
func (q *Queries) tryCatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	// Call Fresh in a goroutine, because the request that it sends to the log has its own timeout,
	// which is independent of ctx.
	go func() { defer cancel(); _ = q.Fresh(ctx) }()
	<-ctx.Done()
}

func splitLines(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}
