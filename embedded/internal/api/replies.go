package api

import (
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// This file has the middleware that completes the replies of single verbs.

// WithProjectionCatchUp wraps a read handler so that it waits until the projection has applied
// every acknowledged entry.
func (a *API) WithProjectionCatchUp(read endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if refusal := a.Queries.Fresh(ctx); refusal != nil {
			return nil, refusal
		}
		return read(ctx, r)
	}
}

// MarkIncompleteIfUntrusted wraps the handler of `effect.changes`. An untrusted log may have lost
// changes that it has no record of.
func (a *API) MarkIncompleteIfUntrusted(changes endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := changes(ctx, r)
		if page, ok := reply.(*wire.Changes); ok && a.Ledger.Distrusted() != "" {
			page.Incomplete, page.DeniedIncomplete = true, page.Denied != nil
		}
		return reply, refusal
	}
}

// WithOmissionsOfLog wraps the handler of `effect.list`.
func (a *API) WithOmissionsOfLog(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if list, isList := reply.(*wire.List[*wire.Effect]); isList {
			list.MayOmit = append(list.MayOmit, a.Store.Omissions()...)
		}
		return reply, refusal
	}
}

// WithCurrencies is middleware that adds each unit's currency to a report, because a caller on
// another machine cannot read effectd.yaml.
func WithCurrencies(serve endpoint.Serve, units words.Units) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := serve(ctx, r)
		if report, ok := reply.(*wire.Report); ok && refusal == nil {
			report.Units = map[events.Unit]wire.Currency{}
			for _, total := range report.Totals {
				if c, known := units.Currency(total.Unit); known {
					report.Units[total.Unit] = wire.Currency(c)
				}
			}
		}
		return reply, refusal
	}
}

// WithDeclaredUnits is middleware that adds the declared currencies to a status, for the same reason.
func WithDeclaredUnits(serve endpoint.Serve, units words.Units) endpoint.Serve {
	declared := map[events.Unit]wire.Currency{}
	for u, c := range units {
		declared[u] = wire.Currency(c)
	}
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := serve(ctx, r)
		if status, ok := reply.(*wire.Status); ok && refusal == nil {
			status.Units = declared
		}
		return reply, refusal
	}
}

// longCallDelay is the remaining delay above which ending it is worth an operator's command.
const longCallDelay = time.Minute

// AddDelayHint wraps the handler of `effect.begin`. Every library shows the hint as the reply's `held_detail`.
func (a *API) AddDelayHint(begin endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := begin(ctx, r)
		x, _ := reply.(*wire.Effect)
		if x == nil || x.HeldBy != wire.HeldByRetryAfter {
			return reply, refusal
		}
		explained := *x // the original may be shared with other callers
		explained.HeldDetail = describeDelayRemedy(a.Store.NewestState(), x, a.Ledger.Instant())
		return &explained, refusal
	}
}

// describeDelayRemedy returns "" if the delay is short, or if the command would also end a hold. A paused call
// never shows its delay.
func describeDelayRemedy(s *aggregate.State, x *wire.Effect, now events.Instant) string {
	isHeld := func(o *aggregate.Operation) bool {
		return o.Contract.Name == x.Operation && s.HoldOfVersion(x.Operation, o.Contract.Version).InForce()
	}
	if x.HeldUntil.Sub(now) <= longCallDelay || slices.ContainsFunc(s.Operations(), isHeld) {
		return ""
	}
	return "an operator can end the delay once the service works: effectd resume --operation " + words.ShellWord(string(x.Operation))
}
