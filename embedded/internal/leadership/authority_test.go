package leadership

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/embedded/internal/roster"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var processStart = time.Now()

func readClocks() ledger.Reading {
	now := time.Now()
	return ledger.Reading{Wall: events.InstantOf(now), Mono: now.Sub(processStart)}
}

func newIdleWriter() *ledger.Ledger {
	return ledger.New(ledger.Config{Read: readClocks}, nil, aggregate.New())
}
func newIdleRemote() *peer.Remote { return peer.NewRemote(peer.Config{}, nil, nil, aggregate.New()) }

// Once a node distrusts the log, it continues to do so after switching between leader and standby
// (invariant L6).
func TestDistrustPersistsAcrossRoleChanges(t *testing.T) {
	for name, distrust := range map[string]func(*Authority){
		"by the node":   func(a *Authority) { a.Distrust("why") },
		"by the writer": func(a *Authority) { a.Writer().Distrust("why") },
	} {
		a := NewAuthority(readClocks, nil)
		a.writer.Store(newIdleWriter())
		distrust(a)
		a.useRemote(newIdleRemote())
		if got := a.Distrusted(); got != "why" || a.HasWriter() {
			t.Errorf("%s: as a standby it reports %q", name, got)
		}
		a.useWriter(newIdleWriter())
		if got := a.Distrusted(); got != "why" || !a.HasWriter() {
			t.Errorf("%s: as the leader again it reports %q", name, got)
		}
	}
}

// A jump in the wall clock does not make a standby report expiries early, and the standby's time is
// never earlier than the timestamp of the last entry.
func TestStandbyTimeToleratesClockJumps(t *testing.T) {
	origin := events.InstantOf(processStart)
	for name, c := range map[string]struct{ step, last, want time.Duration }{
		"steady":            {0, 0, time.Minute},
		"a day forward":     {24 * time.Hour, 0, time.Minute},
		"a day back":        {-24 * time.Hour, 30 * time.Second, 30 * time.Second},
		"behind the log":    {0, time.Hour, time.Hour},
		"a log of the past": {0, -time.Hour, time.Minute},
	} {
		r := ledger.Reading{Wall: origin.Add(time.Minute + c.step), Mono: time.Minute}
		if got := standbyTime(origin, r, origin.Add(c.last)); got != origin.Add(c.want) {
			t.Errorf("%s: %s, want %s", name, got, origin.Add(c.want))
		}
	}
}

// A refusal's code tells the caller whether another node may have committed the request.
func TestRefusalCodeIndicatesPossibleCommit(t *testing.T) {
	a := NewAuthority(readClocks, nil)
	a.writer.Store(newIdleWriter())
	check := func(role string, d roster.Duty, want wire.Code) {
		t.Helper()
		var got wire.Code
		if r := refusalForDuty(d, a); r != nil {
			got = r.Code
		}
		if got != want {
			t.Errorf("%s refuses a request of duty %d with %q, want %q", role, d, got, want)
		}
	}
	check("the leader", roster.Serve, "")
	check("the leader", roster.Late, wire.CommitUnknown)
	check("the leader", roster.Unknown, wire.CommitUnknown)
	check("the leader", roster.Refuse, "")
	a.useRemote(newIdleRemote())
	check("a standby", roster.Refuse, wire.LedgerUnavailable)
	check("a standby", roster.Serve, "")
}
