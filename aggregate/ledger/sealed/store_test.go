package sealed

import (
	"context"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

func newKey(t *testing.T) *Key {
	t.Helper()
	pair, err := nkeys.CreateCurveKeys()
	if err != nil {
		t.Fatal(err)
	}
	seed, _ := pair.Seed()
	k, err := ParseKey(seed)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// fixture contains a store on a real NATS server, and a ledger in which the operation "letter" is
// registered.
type fixture struct {
	*Store
	*rehearsal.World
	t  *testing.T
	js jetstream.JetStream

	storeDir string
	task     events.TaskID // of the letters
}

func newFixture(t *testing.T, c Config) *fixture {
	t.Helper()
	return newFixtureWithServerKey(t, c, "")
}

// newFixtureWithServerKey turns on JetStream's encryption, unless the key is empty.
func newFixtureWithServerKey(t *testing.T, c Config, serverKey string) *fixture {
	t.Helper()
	dir := t.TempDir()
	srv := testkit.StartNATS(t, &server.Options{JetStream: true, StoreDir: dir, MaxPayload: 2 << 20, JetStreamKey: serverKey})
	js := srv.ConnectJetStream()
	key := newKey(t)
	if err := Create(t.Context(), js, c, key); err != nil {
		t.Fatal(err)
	}
	return &fixture{New(js, c, func() (*Key, error) { return key, nil }, slog.New(slog.DiscardHandler)), rehearsal.LetterWorld(), t, js, dir, "t"}
}

// storePayload builds a "letter" request and stores its payload. It returns the command without
// submitting it to the ledger.
func (f *fixture) storePayload(causal, text string) (aggregate.Prepare, *wire.Error) {
	cmd := rehearsal.Submit(rehearsal.Producer, "letter", `{"to":"bob","text":"`+text+`"}`, "run", events.CausalID(causal))
	cmd.Request.TaskID = f.task
	for range 2 {
		var refusal *wire.Error
		cmd.Sealing, refusal = f.Seal(f.t.Context(), cmd)
		if refusal != nil {
			return cmd, refusal
		}
	}
	return cmd, nil
}

// repeatRequest stores and holds a payload, as an endpoint does for a request that is being decided.
func (f *fixture) repeatRequest(causal, text string) (release func()) {
	f.t.Helper()
	cmd, refusal := f.storePayload(causal, text)
	if refusal != nil {
		f.t.Fatal(refusal)
	}
	return f.Hold(wire.PayloadSubject(cmd.Tenant, cmd.Sealing.PayloadSHA256))
}

// submitLetter submits a request for the "letter" operation, and returns the admitted effect.
func (f *fixture) submitLetter(causal string) *aggregate.Effect {
	f.t.Helper()
	cmd, refusal := f.storePayload(causal, "hush")
	if refusal != nil {
		f.t.Fatal(refusal)
	}
	d := f.Do(cmd)
	if d.Refusal != nil || d.Seal {
		f.t.Fatalf("%+v", d)
	}
	return f.State.Effect(d.EffectID)
}

func (f *fixture) canOpen(e *aggregate.Effect) bool {
	f.t.Helper()
	p, err := f.Open(f.t.Context(), e)
	if err == nil && !strings.Contains(string(p.Raw()), "hush") {
		f.t.Errorf("opened %s", p.Raw())
	}
	return err == nil
}

// Tidy removes a payload only when it is no longer needed (invariant S5).
func TestTidyRemovesOnlyUnneededPayloads(t *testing.T) {
	b := newFixture(t, Config{})
	over, open := b.submitLetter("over"), b.submitLetter("open")
	if d := b.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: over.ID}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	if _, refusal := b.storePayload("stray", "of a node that was killed before it was prepared"); refusal != nil {
		t.Fatal(refusal)
	}
	// long enough to cover the difference between ledger time and server time
	const long = 100 * 365 * 24 * time.Hour
	release := sync.OnceFunc(b.repeatRequest("waits", "of a request that comes again"))
	stored := events.InstantOf(time.Now())
	for _, step := range []struct {
		at         events.Instant
		keep       time.Duration
		gone       int
		over, open bool
	}{
		{stored, long, 0, true, true},
		{stored.Add(2 * minOrphanAge), long, 1, true, true}, // removes the orphaned payload
		// Removes two payloads: the finished effect's, and the one whose request is no longer being
		// repeated.
		{stored.Add(2 * minOrphanAge), 0, 2, false, true},
		{stored.Add(1000 * time.Hour), 0, 0, false, true},
	} {
		if step.keep != long {
			release()
		}
		gone, err := b.Tidy(t.Context(), step.keep, func(context.Context) (*aggregate.State, events.Instant, error) { return b.State, step.at, nil })
		if err != nil || gone != step.gone {
			t.Fatalf("%+v: removed %d: %v", step, gone, err)
		}
		if b.canOpen(over) != step.over || b.canOpen(open) != step.open {
			t.Fatalf("%+v: the wrong payload was removed", step)
		}
	}
}

// The payload of an accepted job is kept even after `payload_keep` has elapsed, because it is still
// needed to poll the job (invariant S5).
func TestTidyKeepsPayloadOfPolledJob(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	b.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(`name: letter
version: 2
input: {type: object, properties: {to: {type: string}, text: {type: string}}}
resource: letters
payload: protected
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/jobs"}
outcomes: [{when: response.status == 202, outcome: succeeded, means: accepted, provider_ref: response.json.id}]
reconcile:
  query: {url: "http://127.0.0.1:8099/jobs?key=${idempotency_key}"}
  rules: [{when: response.status == 200, outcome: succeeded, means: completed}]
  auto: true
  auto_for: 168h
`)})
	e := b.submitLetter("job")
	b.Do(b.Claim(e.ID))
	report := b.Report(e.ID, events.OutcomeSucceeded, nil)
	report.Result.Means, report.Result.ProviderRef = events.MeansAccepted, "job_7"
	if d := b.Do(report); d.Refusal != nil || b.State.Effect(e.ID).Polling == nil {
		t.Fatalf("the job is not polled: %v", d.Refusal)
	}
	now := func(context.Context) (*aggregate.State, events.Instant, error) {
		return b.State, b.At.Add(time.Hour), nil
	}
	if gone, err := b.Tidy(t.Context(), time.Minute, now); err != nil || gone != 0 || !b.canOpen(e) {
		t.Errorf("%d payloads were removed: %v", gone, err)
	}
}

// If a request is repeated, for example after a crash, it reuses the payload that is already stored
// (invariant S2). Different requests get different digests even if their payloads are equal
// (invariant S4).
func TestPayloadIsWrittenOnce(t *testing.T) {
	b := newFixture(t, Config{})
	first, refusal := b.storePayload("1", "hush")
	if refusal != nil {
		t.Fatal(refusal)
	}
	again, refusal := b.storePayload("1", "hush")
	if refusal != nil || !reflect.DeepEqual(again.Sealing, first.Sealing) {
		t.Fatalf("refusal = %v, sealing = %+v; want none and the first sealing %+v", refusal, again.Sealing, first.Sealing)
	}
	if u := b.Usage(t.Context()); u.Count != 1 {
		t.Errorf("%d payloads", u.Count)
	}
	other, refusal := b.storePayload("2", "hush")
	if refusal != nil || other.Sealing.PayloadSHA256 == first.Sealing.PayloadSHA256 {
		t.Errorf("%v: equal payloads have equal digests", refusal)
	}
}

// A full stream refuses new payloads and keeps the existing ones.
func TestFullStreamRefusesPayloads(t *testing.T) {
	b := newFixture(t, Config{Bytes: 64 << 10})
	first := b.submitLetter("first")
	for n := 0; ; n++ {
		_, refusal := b.storePayload(strings.Repeat("x", n+1), strings.Repeat("long ", 2000))
		if refusal == nil && n < 10 {
			continue
		}
		if refusal == nil || refusal.Code != wire.CapacityExhausted {
			t.Fatalf("after %d: %v", n, refusal)
		}
		break
	}
	if !b.canOpen(first) {
		t.Error("the first payload is gone")
	}
}

// A store whose key differs from the key recorded in the stream can neither encrypt nor decrypt
// payloads.
func TestWrongKeyIsRejected(t *testing.T) {
	b := newFixture(t, Config{})
	e, other := b.submitLetter("1"), newKey(t)
	b.Store = New(b.js, Config{}, func() (*Key, error) { return other, nil }, slog.New(slog.DiscardHandler))
	if _, refusal := b.storePayload("2", "hush"); refusal == nil || refusal.Code != wire.Unsupported {
		t.Error(refusal)
	}
	if _, refusal := b.Seal(t.Context(), aggregate.Prepare{Queued: b.At}); refusal == nil || refusal.Code != wire.LedgerUnavailable {
		t.Errorf("a queued request gets %v, want %s, so that it stays queued", refusal, wire.LedgerUnavailable)
	}
	if b.canOpen(e) {
		t.Error("the payload was opened with the wrong key")
	}
}

// A ledger without the payload stream refuses protected payloads, and reports the reason.
func TestMissingStreamIsReported(t *testing.T) {
	b := newFixture(t, Config{})
	if err := b.js.DeleteStream(t.Context(), wire.PayloadStream); err != nil {
		t.Fatal(err)
	}
	if _, refusal := b.storePayload("1", "hush"); refusal == nil || refusal.Code != wire.Unsupported || !strings.Contains(refusal.Message, wire.PayloadStream) {
		t.Error(refusal)
	}
}

func TestTidyKeepsPayloadThatNeedsAttention(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{})
	e := b.submitLetter("unsent")
	now := func(context.Context) (*aggregate.State, events.Instant, error) { return b.State, b.At, nil }
	for want, c := range []aggregate.Command{b.Abandon(e.ID), aggregate.Dismiss{Caller: rehearsal.Operator, EffectID: e.ID, Reason: "too late"}} {
		if d := b.Do(c); d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		if gone, err := b.Tidy(t.Context(), 0, now); err != nil || gone != want {
			t.Errorf("after %T: removed %d, want %d: %v", c, gone, want, err)
		}
	}
}

func TestTidyWorksThroughALargeStoreInBatches(t *testing.T) {
	b := newFixture(t, Config{})
	b.tidyBatch = 2
	open := []*aggregate.Effect{b.submitLetter("a"), b.submitLetter("b"), b.submitLetter("c")}
	for _, step := range strings.Fields("1 2 3 4 5 6 7 8") {
		if _, refusal := b.storePayload(step, "of a request that was abandoned"); refusal != nil {
			t.Fatal(refusal)
		}
	}
	now := func(context.Context) (*aggregate.State, events.Instant, error) {
		return b.State, events.InstantOf(time.Now().Add(2 * minOrphanAge)), nil
	}
	const day = 24 * time.Hour
	for i, pass := range []struct {
		keep time.Duration
		gone int
	}{{day, 0}, {day, 1}, {day, 2}, {time.Minute, 5}} {
		if gone, err := b.Tidy(t.Context(), pass.keep, now); err != nil || gone != pass.gone {
			t.Fatalf("pass %d removed %d payloads with the error %v, want %d", i, gone, err, pass.gone)
		}
	}
	for _, e := range open {
		if !b.canOpen(e) {
			t.Errorf("the payload of the open effect %s is gone, want it kept", e.ID)
		}
	}
}
