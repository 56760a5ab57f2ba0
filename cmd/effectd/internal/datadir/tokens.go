package datadir

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// LoggedAccess reads the log of a data directory, and returns a state that contains only the log
// format, the users and their tokens.
func LoggedAccess(ctx context.Context, h *home.Home) (*aggregate.State, error) {
	state := aggregate.New()
	return state, logsource.ReadDirectory(ctx, h.Dir(), func(s events.Stored) error {
		for i, ev := range s.Events {
			switch ev.Type {
			case events.TypeLedgerOpened, events.TypeAccessChanged, events.TypeTokenAdded, events.TypeTokenRemoved:
				state.ApplyEvent(&s, i)
			}
		}
		return nil
	})
}
