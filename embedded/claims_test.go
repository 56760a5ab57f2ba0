package embedded

import (
	"context"
	"errors"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestStoppingLeaderGrantsAStandbyNoClaim(t *testing.T) {
	writer := ledger.New(ledger.Config{Read: site.Now}, nil, aggregate.New())
	writer.Distrust("the command has reached the writer")
	working, stopWork := context.WithCancel(t.Context())
	check := func(c aggregate.Command, want wire.Code) {
		t.Helper()
		_, err := peerWriter{writer, working, func(aggregate.Command) error { return nil }}.Do(t.Context(), events.SystemActor, c)
		if got, ok := errors.AsType[*wire.Error](err); !ok || got.Code != want {
			t.Errorf("%T: %v, want %s", c, err, want)
		}
	}
	check(aggregate.ClaimEffect{}, wire.LedgerUntrusted)
	stopWork()
	check(aggregate.ClaimEffect{}, wire.LedgerUnavailable)
	check(aggregate.Report{}, wire.LedgerUntrusted)
}
