package connect

import (
	"context"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// History fetches every page of an effect's event history.
func History(ctx context.Context, l *client.Client, id events.EffectID) ([]wire.History, error) {
	var pages []wire.History
	for r := (wire.HistoryRequest{EffectID: id}); ; {
		h, err := client.Call[wire.HistoryRequest, wire.History](ctx, l, wire.EffectHistory, r)
		if err != nil {
			return nil, err
		}
		pages = append(pages, h)
		if h.Cursor == "" {
			return pages, nil
		}
		r.Cursor = h.Cursor
	}
}
