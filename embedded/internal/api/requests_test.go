package api

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// fakeLedger is a fake ledger for testing the request middleware.
type fakeLedger struct {
	state   *aggregate.State
	at      events.Instant
	trusted bool
	fault   string
}

func (f *fakeLedger) State() *aggregate.State     { return f.state }
func (f *fakeLedger) Now() (events.Instant, bool) { return f.at, f.trusted }
func (f *fakeLedger) Distrusted() string          { return f.fault }

// A command passes through four middleware steps in order: the quota check, the user check, denial
// recording and the takeover check. A read passes through only the first two.
func TestMiddlewareOrder(t *testing.T) {
	limits := rehearsal.Limits
	limits.RequestsInFlight = 1
	w := rehearsal.NewLimited(limits)
	users := rehearsal.Users()
	i := slices.IndexFunc(users, func(u events.User) bool { return events.ActorOf(u.Tenant, u.Principal) == rehearsal.Producer.Actor() })
	users[i].ExpiresAt = w.At.Add(time.Hour)
	if d := w.Do(aggregate.ChangeAccess{Users: users}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	ledger, leads, noted := &fakeLedger{state: w.State, at: w.At, trusted: true}, true, []wire.Code{}
	q := &requestServer{ledger: ledger, hasTakenOver: func() bool { return leads }, hasStoppedWork: func() bool { return false }, awaitsBackup: func() bool { return false }, tracer: noop.Tracer{}, replied: func(context.Context, endpoint.Request, *wire.Error) {}, denials: func(next endpoint.Serve) endpoint.Serve {
		return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
			reply, refusal := next(ctx, r)
			if refusal != nil {
				noted = append(noted, refusal.Code)
			}
			return reply, refusal
		}
	}}
	var inside func()
	serve := func(context.Context, endpoint.Request) (any, *wire.Error) {
		if inside != nil {
			inside()
		}
		return "served", nil
	}
	path := q.routes(Handlers{Reads: map[wire.Verb]endpoint.Serve{wire.EffectGet: serve}, Commands: map[wire.Verb]endpoint.Serve{wire.EffectSubmit: serve}, Upgrade: serve})
	ask := func(verb wire.Verb) wire.Code {
		t.Helper()
		reply, refusal := path[verb](t.Context(), endpoint.Request{Caller: endpoint.Caller(rehearsal.Producer), Verb: verb})
		if refusal != nil {
			return refusal.Code
		}
		if reply != "served" {
			t.Errorf("%s: %v", verb, reply)
		}
		return ""
	}
	both := func(when string, command, read wire.Code) {
		t.Helper()
		if got := ask(wire.EffectSubmit); got != command {
			t.Errorf("%s: a command returned %q, want %q", when, got, command)
		}
		if got := ask(wire.EffectGet); got != read {
			t.Errorf("%s: a read returned %q, want %q", when, got, read)
		}
	}
	both("at first", "", "")
	leads, ledger.trusted = false, false
	both("before the node leads", wire.ClockUntrusted, "")
	if !slices.Equal(noted, []wire.Code{wire.ClockUntrusted}) {
		t.Errorf("noted: %v", noted)
	}
	ledger.at = w.At.Add(2 * time.Hour)
	both("after the user has expired", wire.Forbidden, wire.Forbidden)
	ledger.at, ledger.trusted, leads = w.At, true, true
	inside = func() {
		inside = nil
		ledger.at = w.At.Add(2 * time.Hour)
		both("with another request in flight", wire.QuotaExceeded, wire.QuotaExceeded)
	}
	if got := ask(wire.EffectSubmit); got != "" || inside != nil {
		t.Errorf("the first of two requests returned %q", got)
	}
	if len(noted) != 1 {
		t.Errorf("noted: %v", noted)
	}
}

// An executor can receive an effect from another node before the leader's state has the claim.
func TestAuthoritySeesUnacknowledgedClaim(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")).EffectID
	before := w.State
	w.State = before.Branch()
	if d := w.Do(w.Claim(id)); !d.Claimed || before.Effect(id).Claim != nil {
		t.Fatalf("got %+v, want a claim that the earlier state lacks", d)
	}
	var unreadable error
	rs := &requestServer{ledger: &fakeLedger{state: before, at: w.At},
		currentState: func(context.Context) (*aggregate.State, error) { return w.State, unreadable }}
	ask := func(nonce string) (any, *wire.Error) {
		return rs.serveAuthority(t.Context(), endpoint.Request{Subject: wire.AuthoritySubject(rehearsal.Producer.Tenant, "charge"),
			Body: events.CanonicalOf(wire.AuthorityRequest{EffectID: id, Claim: nonce})})
	}
	if reply, refusal := ask(rehearsal.Nonce(id)); refusal != nil || !reply.(*wire.Authority).Stands {
		t.Errorf("got %+v, %v, want the authority to stand", reply, refusal)
	}
	if _, refusal := ask("another nonce"); refusal == nil || refusal.Code != wire.UnknownEffect {
		t.Errorf("with another nonce: got %v, want unknown_effect", refusal)
	}
	unreadable = context.DeadlineExceeded
	if _, refusal := ask(rehearsal.Nonce(id)); refusal == nil || refusal.Code != wire.LedgerUnavailable {
		t.Errorf("without the end of the log: got %v, want ledger_unavailable", refusal)
	}
}
