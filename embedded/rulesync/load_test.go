package rulesync

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var errSubmitted = errors.New("a change was submitted")

// refusingLedger ends a load at its first change, with [errSubmitted].
type refusingLedger struct{ world *rehearsal.World }

func (l refusingLedger) State() *aggregate.State                         { return l.world.State }
func (refusingLedger) DoSystem(context.Context, aggregate.Command) error { return errSubmitted }
func (l refusingLedger) Now() (events.Instant, bool)                     { return l.world.At, true }
func (refusingLedger) Distrusted() string                                { return "" }
func (refusingLedger) HasWriter() bool                                   { return true }
func (refusingLedger) Adopted() <-chan struct{}                          { return nil }

type acceptingServer struct{}

func (acceptingServer) SetUsers([]events.User) error { return nil }

// A new policy could otherwise send the effects that the one in the log has yet to end.
func TestStartKeepsAPolicyUntilItIsApplied(t *testing.T) {
	for name, c := range map[string]struct {
		edit                   string
		isApplied, wantRefusal bool
	}{
		"the check fails":   {edit: "\n// changed\n", wantRefusal: true},
		"changed afterward": {edit: "\n// changed\n", isApplied: true},
		"unchanged":         {},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			text, _, _ := w.State.Policy()
			h, err := home.Init(t.TempDir(), home.InitOptions{Policy: text + c.edit, Now: time.Now()}, func(*home.Home) error { return nil })
			if err != nil {
				t.Fatal(err)
			}
			finish := func(context.Context) error {
				if c.isApplied {
					return nil
				}
				return errors.New("unreadable")
			}
			// The file's users differ from the log's, so every load that goes on submits a change.
			err = New(Config{Home: h, Ledger: refusingLedger{w}, FinishPolicyCheck: finish, Server: acceptingServer{}, Logger: slog.New(slog.DiscardHandler),
				ReloadTLS: func() error { return nil }, ReportProblem: func(string) {}}).LoadAtStart(t.Context())
			switch {
			case c.wantRefusal && (err == nil || !strings.Contains(err.Error(), "previous policy: unreadable")):
				t.Errorf("got %v, want a refusal of the policy file before any change", err)
			case !c.wantRefusal && !errors.Is(err, errSubmitted):
				t.Errorf("got %v, want the load to go on", err)
			}
		})
	}
}

// checkingLeader refuses changes until its policy check ends.
type checkingLeader struct {
	refusingLedger
	until time.Time
}

func (l checkingLeader) DoSystem(context.Context, aggregate.Command) error {
	if time.Now().Before(l.until) {
		return &wire.Error{Code: wire.IllegalTransition, Message: "the waiting effects are still being checked", RetryAfterMS: 1000}
	}
	return errSubmitted
}

func TestStandbyLoadsItsPolicyAfterTheLeadersCheck(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w := rehearsal.New()
		h, err := home.Init(t.TempDir(), home.InitOptions{Policy: rehearsal.Policy + "// changed", Now: time.Now()}, func(*home.Home) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		s := New(Config{Home: h, Ledger: checkingLeader{refusingLedger{w}, time.Now().Add(3 * time.Second)}, Server: acceptingServer{},
			Logger: slog.New(slog.DiscardHandler), ReloadTLS: func() error { return nil }, Announce: func(nodefile.Reload) error { return nil },
			ReportProblem: func(string) {}})
		if s.LoadOnStandby(t.Context()); !errors.Is(s.refusal, errSubmitted) {
			t.Errorf("the load ended with %v, want another attempt after the check", s.refusal)
		}
	})
}
