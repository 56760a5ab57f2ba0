package embedded

import (
	"context"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// withCurrencies is middleware that adds each unit's currency to a report, because a caller on
// another machine cannot read effectd.yaml.
func withCurrencies(serve endpoint.Serve, units words.Units) endpoint.Serve {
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

// withDeclaredUnits is middleware that adds the declared currencies to a status, for the same reason.
func withDeclaredUnits(serve endpoint.Serve, units words.Units) endpoint.Serve {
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
