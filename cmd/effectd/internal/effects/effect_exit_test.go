package effects

import (
	"errors"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestPaymentThatMayHaveComeBackDoesNotExitAsPaid(t *testing.T) {
	for name, c := range map[string]struct {
		x    wire.Effect
		want error
	}{
		"paid":           {wire.Effect{Fate: wire.FateDone}, nil},
		"returned":       {wire.Effect{Fate: wire.FateUndone, Undone: true, Returned: &wire.Return{}}, cli.ExitRefused},
		"unclear return": {wire.Effect{Fate: wire.FateUnknown, Contradicted: []events.Contradicted{{Outcome: events.OutcomeReturned}}}, cli.ExitUnknown},
		"without a rule": {wire.Effect{Fate: wire.FateUnknown, Unapplied: &wire.Unapplied{Cause: events.UnappliedNoReturnRule}}, cli.ExitUnknown},
	} {
		c.x.State, c.x.Outcome = wire.StateSettled, events.OutcomeSucceeded
		if got := OutcomeExitCode(&c.x); !errors.Is(got, c.want) {
			t.Errorf("%s: exit = %v, want %v", name, got, c.want)
		}
	}
}
