package embedded

import (
	"context"
	"errors"
	"log/slog"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// An incarnation is one run of a node, from start to stop. It is recorded in the log when the node
// becomes the leader.
type incarnation struct {
	self       events.Dispatcher
	home       *home.Home
	config     home.Config
	log        *eventlog.Stream
	describe   func(eventlog.Status) events.Store
	ledger     *leadership.Authority
	marks      *safeguard.Guard
	logger     *slog.Logger
	olderNodes func(context.Context) []string
}

// Open implements [leadership.Opener]. It leaves the limits unchanged, and switches a log that this
// version does not write.
func (inc *incarnation) Open(ctx context.Context, l *ledger.Ledger, c aggregate.OpenLedger) error {
	c.Limits, c.Upgrade = l.State().Head().Limits, c.Upgrade || !l.State().IsWritable()
	return inc.open(ctx, l, c)
}

func (inc *incarnation) open(ctx context.Context, l *ledger.Ledger, c aggregate.OpenLedger) error {
	status, err := inc.log.Status(ctx)
	if err != nil {
		return err
	}
	id, before := inc.home.LedgerID(), l.State()
	open := aggregate.OpenLedger{LedgerID: id, Writer: inc.self.Incarnation, Node: inc.self.Node, Program: site.Program,
		Limits: c.Limits, Fingerprint: status.Fingerprint(id), Store: inc.describe(status), Upgrade: c.Upgrade, HandedOverBy: c.HandedOverBy}
	if err := leadership.AsError(l.Do(ctx, events.SystemActor, open)); err != nil {
		return err
	}
	if format := l.State().Format(); before.Seq() > 0 && format > before.Format() {
		inc.logger.Info("switched the log to a new format, which earlier releases cannot open; this cannot be undone", "from", before.Format(), "to", format)
	}
	if err := inc.recordConfirmation(ctx, l); errors.Is(err, errKeysRefused) {
		inc.logger.Error("nothing was allowed; raise limits.log_bytes, and run effectd ledger confirm-place again", "error", err)
	} else if err != nil {
		return err
	}
	return inc.marks.LogForgottenMarks(ctx, l)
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
		if older := inc.olderNodes(ctx); len(older) > 0 {
			return nil, wire.NewError(wire.Unsupported, "the ledger was not upgraded, because these nodes run an older version and could no longer take over: "+
				strings.Join(older, ", ")+"; upgrade or stop them first")
		}
		if err := inc.open(context.WithoutCancel(ctx), l, aggregate.OpenLedger{Limits: l.State().Head().Limits, Upgrade: true}); err != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "the ledger was not upgraded: "+err.Error())
		}
	}
	return wire.UpgradeReply{Format: inc.ledger.State().Format()}, nil
}
