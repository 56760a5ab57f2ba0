package words

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestForecastDoesNotReleaseAReservedKey(t *testing.T) {
	for isReserved, want := range map[bool]string{false: "is released", true: "stays reserved"} {
		x := &wire.Effect{State: wire.StateUnknown, BusinessKey: "invoice/7", KeyReserved: isReserved}
		for _, f := range []Forecast{ForecastSettlement(x, events.OutcomeNoEffect, nil), ForecastCorrection(x, nil, true)} {
			if !strings.HasPrefix(f.Key, want) {
				t.Errorf("reserved = %t: the key %q, want %q", isReserved, f.Key, want)
			}
		}
	}
}
