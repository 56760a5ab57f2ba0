package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Before an effect is sent, its claim is written to the log and then recorded in the anchor
// (invariant D1).
func TestClaimIsLoggedAndAnchoredBeforeSend(t *testing.T) {
	b := newHarness(t)
	b.anchor = func(ctx context.Context, seq uint64, sha events.Digest) error {
		entries, err := b.log.Read(ctx, seq, 1)
		if err != nil || len(entries) != 1 || entries[0].SHA256 != sha {
			t.Errorf("marked entry %d, %s: %v", seq, sha, err)
			return nil
		}
		b.record("marked " + string(entries[0].Events[0].Type))
		return nil
	}
	b.startDispatcher()
	b.awaitSettled(b.submit("charge", "1"))
	b.wantTrace("marked "+string(events.TypeDispatched), "fired charge")
}

// If the anchor cannot be written, nothing is sent and the effect is settled as `no_effect`
// (invariants D1 and D5).
func TestAnchorFailurePreventsSend(t *testing.T) {
	b := newHarness(t)
	b.anchor = func(context.Context, uint64, events.Digest) error { return errors.New("no disk") }
	_, stop := b.startDispatcher()
	id := b.submit("charge", "1")
	if got := b.awaitSettled(id); got == nil || got.Outcome != events.OutcomeNoEffect || !strings.Contains(got.Evidence.Detail, "anchor") {
		b.Fatalf("%+v", got)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if reason := b.ledger.Distrusted(); reason != "" {
		t.Fatalf("a full disk made the log untrusted: %s", reason)
	}
	b.wantTrace()
}

// Stopping the dispatcher does not cancel the anchor write, because cancellation would look like a
// write failure.
func TestStopDoesNotCancelAnchorWrite(t *testing.T) {
	b := newHarness(t)
	b.anchor = func(ctx context.Context, _ uint64, _ events.Digest) error {
		if ctx.Done() != nil {
			return errors.New("the anchor write is cancelable")
		}
		return nil
	}
	b.startDispatcher()
	b.awaitSettled(b.submit("charge", "1"))
	if reason := b.ledger.Distrusted(); reason != "" {
		t.Fatal(reason)
	}
}

// The send timeout starts before the claim is requested, so the time spent on the claim and the
// anchor write counts toward it (invariant D3).
func TestDeadlineStartsBeforeClaim(t *testing.T) {
	b := newHarness(t)
	start := b.currentTime()
	b.log.Before = func(e events.Stored) error {
		if e.Events[0].Type == events.TypeDispatched {
			b.advance(300 * time.Millisecond)
		}
		return nil
	}
	b.anchor = func(context.Context, uint64, events.Digest) error { b.advance(300 * time.Millisecond); return nil }
	deadlines := make(chan time.Time, 1)
	b.fire = func(_ context.Context, _ Send, deadline time.Time) aggregate.Result {
		deadlines <- deadline
		return successResult()
	}
	b.startDispatcher()
	b.submit("charge", "1")
	if got, want := receive(t, "the send", deadlines), start.Add(2*time.Second); !got.Equal(want) {
		t.Fatalf("the deadline is %s after the claim was requested, want 2 s", got.Sub(start))
	}
}

// If an effect cannot be sent, the dispatcher detects this before claiming the effect (invariant
// D4).
func TestUnsendableEffectIsNotClaimed(t *testing.T) {
	rewrite := func(f func(*events.Binding)) func(*harness) {
		return func(b *harness) { b.rewritePrepared(func(p *events.Prepared) { f(&p.Binding) }) }
	}
	for name, c := range map[string]struct {
		prepare func(*harness)
		want    string
	}{
		"adapter build differs": {rewrite(func(b *events.Binding) { b.Adapter.Build = "http/0" }), "http/0"},
		"no such adapter":       {func(b *harness) { b.cfg.Adapters = nil }, "does not have an adapter of kind http"},
		"rendering fails":       {func(b *harness) { b.cfg.Adapters = map[string]Adapter{"http": unrenderableAdapter{}} }, "unrenderable"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHarness(t)
			d := b.world.Do(rehearsal.Prepare(rehearsal.Producer, "wire", `{"account":"a","amount":100}`, "run", "1"))
			c.prepare(b)
			b.appendEntry(b.world.Entries[len(b.world.Entries)-1])
			b.world.Do(b.world.Approve(rehearsal.Approver, d.EffectID))
			b.appendEntry(b.world.Entries[len(b.world.Entries)-1])
			b.world.Do(b.world.Admit(rehearsal.Producer, d.EffectID))
			b.appendEntry(b.world.Entries[len(b.world.Entries)-1])
			b.catchUp()
			b.startDispatcher()
			s := b.awaitSettled(d.EffectID)
			if s.Outcome != events.OutcomeNoEffect || s.Reason != events.ReasonUnsendable || !strings.Contains(s.Evidence.Detail, c.want) {
				t.Fatalf("%+v", s)
			}
			if b.effect(d.EffectID).Claim != nil {
				t.Fatal("the effect was claimed")
			}
			b.wantTrace()
		})
	}
}

type unrenderableAdapter struct{}

func (unrenderableAdapter) Render(Send) (Shot, error) { return nil, errors.New("unrenderable") }

// If an effect's admission does not match its `prepared` event, the dispatcher marks the log as
// untrusted and does not send the effect.
func TestForgedAdmissionIsNotSent(t *testing.T) {
	b := newHarness(t)
	d := b.world.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, "run", "1"))
	b.rewritePrepared(func(p *events.Prepared) { p.Payload = events.Raw(`{"account":"a","amount":1}`) })
	b.appendEntry(b.world.Entries[len(b.world.Entries)-1])
	b.catchUp()
	_, stop := b.startDispatcher()
	b.eventually("the log is untrusted", func() bool { return b.ledger.Distrusted() != "" })
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if reason := b.ledger.Distrusted(); !strings.Contains(reason, string(d.EffectID)) || !strings.Contains(reason, "payload_sha256") {
		t.Fatal(reason)
	}
	b.wantTrace()
}

// If an adapter panics, the effect's outcome becomes unknown, and other sends are not affected
// (invariant D4).
func TestAdapterPanicMakesEffectUnknown(t *testing.T) {
	b := newHarness(t)
	b.fire = func(_ context.Context, s Send, _ time.Time) aggregate.Result {
		if s.Binding.Operation == "charge" {
			panic("adapter")
		}
		return successResult()
	}
	b.startDispatcher()
	id := b.submit("charge", "1")
	b.eventually("the effect is unknown", func() bool { return b.effect(id).State == wire.StateUnknown })
	if u := b.effect(id).Unknown; u.Reason != events.ReasonAdapterError || !u.SendEnded {
		t.Fatalf("%+v", u)
	}
	b.awaitSettled(b.submit("note", "2"))
	b.wantTrace("fired charge", "fired note")
}

const contractWithSecret = `name: secretive
version: 1
input: {type: object}
resource: things
secrets: [TOKEN]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/things", headers: {Authorization: "Bearer ${secret.TOKEN}"}}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
`

// The claim contains the secret's fingerprint, and no record contains the secret itself.
func TestClaimHasOnlySecretFingerprint(t *testing.T) {
	b := newHarness(t, contractWithSecret, strings.Replace(contractWithSecret, "name: secretive", "name: open", 1))
	b.do(events.SystemActor, aggregate.ChangePolicy{Text: `permit(principal, action == Action::"commit", resource);`})
	var token atomic.Pointer[string]
	b.cfg.Secret = func(string) (string, bool) { return *token.Load(), true }
	b.fire = func(context.Context, Send, time.Time) aggregate.Result {
		r := successResult()
		r.ProviderRef = "for " + *token.Load()
		return r
	}
	b.startDispatcher()
	var fingerprints []events.Digest
	for i, value := range []string{"very-secret", "very-secret", "quite-secret"} {
		token.Store(&value)
		id := b.submit("secretive", events.CausalID(fmt.Sprint(i)))
		if s := b.awaitSettled(id); !strings.HasPrefix(s.ProviderRef, "for ") || strings.Contains(s.ProviderRef, value) {
			t.Fatalf("provider_ref %q", s.ProviderRef)
		}
		fingerprints = append(fingerprints, b.effect(id).Claim.CredentialSHA256)
	}
	if f := fingerprints; f[0] == "" || f[0] != f[1] || f[0] == f[2] {
		t.Fatalf("credentials %v", f)
	}
}

// If a secret changes after the permit has been issued, the leader settles the effect as
// `no_effect`. A standby leaves the effect to the leader instead, because the leader may still have
// the correct secret.
func TestChangedSecretPreventsSend(t *testing.T) {
	for _, last := range []bool{true, false} {
		b := newHarness(t, contractWithSecret)
		b.do(events.SystemActor, aggregate.ChangePolicy{Text: `permit(principal, action == Action::"commit", resource);`})
		var token atomic.Value
		b.cfg.Secret = func(string) (string, bool) { return token.Load().(string), true }
		b.cfg.Last = func() bool { return last }
		warned := make(chanLogHandler, 64)
		b.cfg.Logger = warned.logger()
		token.Store("of one account")
		id := b.submit("secretive", "1")
		if b.effect(id).Permit.CredentialSHA256 == "" {
			t.Fatal("the permit binds no credential")
		}
		token.Store("of another")
		b.startDispatcher()
		if !last {
			for !strings.Contains(receive(t, "a warning", warned), "leaving it to the leader") {
				continue
			}
			if b.effect(id).State != wire.StateAdmitted {
				t.Fatalf("%+v", b.effect(id))
			}
			continue
		}
		if s := b.awaitSettled(id); s.Outcome != events.OutcomeNoEffect || s.Reason != events.ReasonCredentialChanged || !strings.Contains(s.Evidence.Detail, "one of the operation's secrets changed") {
			t.Fatalf("%+v", s)
		}
		b.awaitSettled(b.submit("secretive", "2")) // a new effect uses the new secret
		b.wantTrace("fired secretive")
	}
}

// An effect is claimed only once the spool has space for its result.
func TestFullSpoolBlocksClaims(t *testing.T) {
	b := newHarness(t)
	slots := b.fillSpool()
	warned := make(chanLogHandler, 64)
	b.cfg.Logger = warned.logger()
	b.startDispatcher()
	id := b.submit("charge", "1")
	for range 2 {
		for !strings.Contains(receive(t, "a warning", warned), "spool space") {
			continue
		}
	}
	if b.effect(id).Claim != nil {
		t.Fatal("the effect was claimed")
	}
	slots[0].Release()
	b.awaitSettled(id)
	b.wantTrace("fired charge")
}

// If another node wins the claim, this node does not send the effect or report a result, even if it
// never learned the outcome of its own attempt to claim the effect (invariants D1 and D2).
func TestNoSendIfAnotherNodeWinsClaim(t *testing.T) {
	b := newHarness(t)
	other := b.startLedger("another")
	var tries atomic.Int64
	var refuse error
	b.log.Before = func(e events.Stored) error {
		if e.Events[0].Type != events.TypeDispatched || e.Writer != "W" {
			return nil
		}
		if tries.Add(1) == 1 {
			// the node does not learn whether its first claim succeeded
			return eventlog.ErrUnavailable
		}
		effect := e.Events[0].EffectID
		_, refuse = other.Do(context.Background(), events.SystemActor, aggregate.ClaimEffect{EffectID: effect, IntentSHA256: e.Events[0].IntentSHA256,
			Dispatcher: events.Dispatcher{Node: "another", Incarnation: "another"}, NonceSHA256: aggregate.DigestNonce("another's"), DeadlineMS: 60_000})
		return nil
	}
	_, stop := b.startDispatcher()
	id := b.submit("charge", "1")
	b.eventually("the effect is claimed", func() bool { return b.effect(id).Claim != nil })
	if err := errors.Join(refuse, stop()); err != nil {
		t.Fatal(err)
	}
	if e := b.effect(id); e.State != wire.StateDispatched || e.Claim.Dispatcher.Node != "another" {
		t.Fatalf("%s %+v", e.State, e.Claim)
	}
	if b.spool.Len() != 0 {
		t.Fatal("a result was reported for another node's claim")
	}
	b.wantTrace()
}

// An effect is not sent until its claim has been acknowledged, even if the claim is already in the
// log (invariant D1).
func TestNoSendBeforeClaimIsAcknowledged(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		b := newHarness(t)
		acknowledged, acknowledge := b.newGate()
		var appended atomic.Bool
		b.log.After = func(e events.Stored) error {
			if e.Events[0].Type == events.TypeDispatched {
				appended.Store(true)
				<-acknowledged
			}
			return nil
		}
		b.startDispatcher()
		id := b.submit("charge", "1")
		b.eventually("the claim is appended", appended.Load)
		synctest.Wait()
		b.wantTrace()
		acknowledge()
		b.awaitSettled(id)
		b.wantTrace("fired charge")
	})
}

// lostClaimAckLedger is a ledger that commits each claim but reports the outcome as unknown.
type lostClaimAckLedger struct{ *ledger.Ledger }

func (l lostClaimAckLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	o, err := l.Ledger.Do(ctx, who, c)
	if _, ok := c.(aggregate.ClaimEffect); ok {
		return ledger.Outcome{}, errors.New("commit unknown")
	}
	return o, err
}

// If a claim's acknowledgment is lost, the effect is never sent, whether or not the operation is
// paced (invariant D1).
func TestLostAcknowledgmentSendsNothing(t *testing.T) {
	for _, settings := range []string{"", "rate: 5/s"} {
		runWithPacedHarness(t, settings, func(t *testing.T, p *pacedHarness) {
			p.client = lostClaimAckLedger{p.ledger}
			p.startDispatcher()
			got := p.awaitSettled(p.submitNotes("n", 1)[0])
			if requests, _ := p.sleepAndGetRequests(time.Minute); len(requests) > 0 || got.Reason != events.ReasonNotSent {
				t.Errorf("%d requests, settled %+v", len(requests), got)
			}
		})
	}
}
