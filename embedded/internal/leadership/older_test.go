package leadership

import (
	"errors"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/wire"
)

// Two waiting nodes of different releases must not each wait for the other.
func TestOnlyAnEarlierReleaseIsOlder(t *testing.T) {
	for program, want := range map[string]bool{"": true, "effectd/0.11.0": true, "effectd/0.11.1": false, "effectd/0.11.10": false} {
		if got := isEarlier(program, "effectd/0.11.1"); got != want {
			t.Errorf("isEarlier(%q) = %t, want %t", program, got, want)
		}
	}
}

// The remote has no connection, so a forwarded command would fail in another way (invariant L12).
func TestStandbyForwardsNothingOnAnOldLog(t *testing.T) {
	a := NewAuthority(readClocks, nil)
	a.remote.Store(peer.NewRemote(peer.Config{}, nil, nil, rehearsal.Recorded("format7/start").State))
	err := a.DoSystem(t.Context(), aggregate.EnterStandby{Node: "new", Incarnation: "01JNB800000000000000000000"})
	if refusal, ok := errors.AsType[*wire.Error](err); !ok || refusal.Code != wire.LedgerUnavailable || !strings.Contains(refusal.Message, "has not switched") {
		t.Errorf("error = %v, want a refusal because the log has not switched", err)
	}
}
