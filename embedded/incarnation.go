package embedded

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// ErrTwin is returned when another process is running under this node's name. Two such processes
// cannot coexist, because recording the newer incarnation in the log ends the older incarnation's
// claims, even though the older process may still be sending.
var ErrTwin = leadership.ErrTwin

// An incarnation is one run of a node, from start to stop. It is recorded in the log when the node
// becomes the leader.
type incarnation struct {
	self     events.Dispatcher
	home     *home.Home
	config   home.Config
	log      *eventlog.Stream
	describe func(eventlog.Status) events.Store
	ledger   *leadership.Authority
	marks    *markGuard
}

// Open implements [leadership.Opener]. It leaves the limits unchanged.
func (inc *incarnation) Open(ctx context.Context, l *ledger.Ledger, upgrade bool) error {
	return inc.open(ctx, l, l.State().Head().Limits, upgrade)
}

// reopenWithLimits changes the limits by reopening the ledger, because a format 1 log records
// limits only when the ledger is opened.
func (inc *incarnation) reopenWithLimits(ctx context.Context, limits events.Limits) error {
	l := inc.ledger.Writer()
	if l == nil {
		return leadership.StandbyError()
	}
	return inc.open(ctx, l, limits, false)
}

func (inc *incarnation) open(ctx context.Context, l *ledger.Ledger, limits events.Limits, upgrade bool) error {
	status, err := inc.log.Status(ctx)
	if err != nil {
		return err
	}
	id := inc.home.LedgerID()
	open := aggregate.OpenLedger{LedgerID: id, Writer: inc.self.Incarnation, Node: inc.self.Node, Program: Program,
		Limits: limits, Fingerprint: status.Fingerprint(id), Store: inc.describe(status), Upgrade: upgrade}
	if err := leadership.AsError(l.Do(ctx, events.SystemActor, open)); err != nil {
		return err
	}
	if err := inc.recordConfirmation(ctx, l); err != nil {
		return err
	}
	return inc.marks.logForgottenMarks(ctx, l)
}

// upgrade switches the log to the newest format that this program can write. An operator requests
// the upgrade once every node is running a version that can read the new format.
func (inc *incarnation) upgrade(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if _, refusal := wire.Decode[wire.EmptyRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	caller := aggregate.Caller{Tenant: r.Caller.Tenant, Principal: r.Caller.Principal}
	if u, ok := inc.ledger.State().User(caller.Actor()); !ok || u.Role != events.RoleOperator {
		return nil, wire.NewError(wire.Forbidden, "only an operator can upgrade the ledger")
	}
	l := inc.ledger.Writer()
	if l == nil {
		return nil, leadership.StandbyError()
	}
	if l.State().Format() < events.NewestLogFormat {
		if err := inc.Open(context.WithoutCancel(ctx), l, true); err != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "the ledger was not upgraded: "+err.Error())
		}
	}
	return wire.UpgradeReply{Format: inc.ledger.State().Format()}, nil
}

// markUnknownBatchSize is the maximum number of effects that are marked as unknown in a single log
// entry.
const markUnknownBatchSize = 50

// recordConfirmation writes the owner's confirmation of the ledger's location to the log. It then
// marks effects as unknown if another copy of the ledger may have sent them. It must finish before
// the node serves any requests.
func (inc *incarnation) recordConfirmation(ctx context.Context, l *ledger.Ledger) error {
	_, current, _, err := inc.home.Place(inc.config)
	if err != nil {
		return err
	}
	if confirmation := current.Confirmed; confirmation != nil {
		if l.State().Format() < 2 && (confirmation.HistoryMissing || len(confirmation.Allowed) > 0) {
			// Format 1 cannot record the confirmation, so upgrade the log first. Open then calls
			// recordConfirmation again.
			return inc.Open(ctx, l, true)
		}
		c := aggregate.ConfirmPlace{HistoryMissing: confirmation.HistoryMissing, Since: confirmation.Since,
			Place: events.PlaceConfirmed{Allowed: confirmation.Allowed, Node: inc.self.Node, Place: current.String(), HeadKey: confirmation.HeadKey}}
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, c)); err != nil {
			return err
		}
		if err := inc.home.Settle(inc.config, nil); err != nil {
			return err
		}
	}
	for len(l.State().Astray(1)) > 0 {
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, aggregate.LoseTrack{Limit: markUnknownBatchSize})); err != nil {
			return err
		}
	}
	return nil
}
