package nodetest

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A fakeLedger is a test NATS server on which a fake service answers API requests. Its user
// main/producer is allowed to send only `effect.*` and `ledger.status` requests.
type fakeLedger struct {
	url, seedFile string
	server        *testkit.NATS
	service       *endpoint.Service
}

func startFakeLedger(t *testing.T) fakeLedger {
	t.Helper()
	producer, service := newKey(t), newKey(t)
	srv := testkit.StartNATS(t, &server.Options{AuthTimeout: 60, Nkeys: []*server.NkeyUser{
		{Nkey: publicKey(t, service)},
		{Nkey: publicKey(t, producer), Permissions: &server.Permissions{
			Publish:   &server.SubjectPermission{Allow: []string{"effects.api.main.producer.effect.*", "effects.api.main.producer.ledger.status"}},
			Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX.main.producer.>"}},
		}},
	}})
	key, err := nats.NkeyOptionFromSeed(writeSeedFile(t, service))
	if err != nil {
		t.Fatal(err)
	}
	conn := srv.Connect(key)
	s, err := endpoint.New(t.Context(), conn, "0.0.0", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range wire.Verbs() {
		if v == wire.EffectList {
			continue // tests use this verb to check the "no responders" case
		}
		if err := s.Add(v, handleFakeRequest); err != nil {
			t.Fatal(err)
		}
	}
	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
	return fakeLedger{srv.ClientURL(), writeSeedFile(t, producer), srv, s}
}

func handleFakeRequest(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	switch r.Verb {
	case wire.EffectGet:
		req, refusal := wire.Decode[wire.GetRequest](r.Body)
		if refusal != nil {
			return nil, refusal
		}
		return wire.Effect{EffectID: req.EffectID, State: wire.StatePermitted, Principal: r.Principal, Repeat: true}, nil
	case wire.EffectWithdraw:
		return nil, &wire.Error{Code: wire.TooLate, Message: "it is admitted", Effect: &wire.Effect{EffectID: "E", State: wire.StateAdmitted}}
	case wire.EffectSubmit:
		<-ctx.Done() // block until the request times out
	}
	return struct{}{}, nil
}

func newKey(t *testing.T) nkeys.KeyPair {
	t.Helper()
	k, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func publicKey(t *testing.T, k nkeys.KeyPair) string {
	t.Helper()
	p, err := k.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func writeSeedFile(t *testing.T, k nkeys.KeyPair) string {
	t.Helper()
	seed, err := k.Seed()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "user.nk")
	if err := os.WriteFile(file, seed, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func dial(t *testing.T, l fakeLedger) *client.Client {
	t.Helper()
	c, err := client.Dial(l.url, l.seedFile, "main", "producer")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestCallDecodesRepliesAndRefusals(t *testing.T) {
	c := dial(t, startFakeLedger(t))
	got, err := c.Get(t.Context(), wire.GetRequest{EffectID: "E"})
	if err != nil || got.EffectID != "E" || got.State != wire.StatePermitted || got.Principal != "producer" || !got.Repeat {
		t.Errorf("%+v, %v", got, err)
	}
	var refusal *wire.Error
	if _, err := c.Get(t.Context(), wire.GetRequest{}); !errors.As(err, &refusal) || refusal.Code != wire.InvalidRequest || refusal.Field != "effect_id" {
		t.Errorf("%v", err)
	}
	_, err = c.Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: "E"})
	if !errors.As(err, &refusal) || refusal.Code != wire.TooLate || refusal.Effect.State != wire.StateAdmitted || errors.Is(err, client.ErrUnreachable) {
		t.Errorf("%v", err)
	}
	raw, err := client.Call[events.Raw, events.Raw](t.Context(), c, wire.EffectGet, events.Raw(`{"effect_id":"F"}`))
	if err != nil || len(raw) == 0 {
		t.Errorf("%s, %v", raw, err)
	}
}

// When the NATS server denies permission to publish a request, the call fails immediately instead
// of waiting for a reply that will never arrive.
func TestDeniedPublishFailsImmediately(t *testing.T) {
	l := startFakeLedger(t)
	c := dial(t, l)
	if _, err := c.TaskOpen(t.Context(), wire.TaskOpenRequest{TaskID: "t"}); !errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrUnreachable) {
		t.Errorf("denied verb: %v", err)
	}
	if _, err := c.Get(t.Context(), wire.GetRequest{EffectID: "E"}); err != nil {
		t.Errorf("after a denial: %v", err)
	}
	// Connect with the producer's key, but claim to be the operator.
	other, err := client.Dial(l.url, l.seedFile, "main", "operator")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if _, err := other.Get(t.Context(), wire.GetRequest{EffectID: "E"}); !errors.Is(err, client.ErrDenied) {
		t.Errorf("foreign principal: %v", err)
	}
	if _, err := client.Dial(l.url, writeSeedFile(t, newKey(t)), "main", "producer"); !errors.Is(err, client.ErrDenied) {
		t.Errorf("unknown key: %v", err)
	}
}

func TestCallReportsUnreachableLedger(t *testing.T) {
	l := startFakeLedger(t)
	closed := make(chan struct{})
	c, err := client.Dial(l.url, l.seedFile, "main", "producer", nats.DisconnectErrHandler(func(*nats.Conn, error) { close(closed) }))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.List(t.Context(), wire.ListRequest{}); !errors.Is(err, client.ErrUnreachable) || errors.Is(err, client.ErrNoAnswer) {
		t.Errorf("no responders: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Submit(ctx, wire.SubmitRequest{}); !errors.Is(err, client.ErrNoAnswer) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("time-out: %v", err)
	}
	l.server.Shutdown()
	<-closed
	if _, err := c.Status(t.Context()); !errors.Is(err, client.ErrUnreachable) || errors.Is(err, client.ErrNoAnswer) {
		t.Errorf("C1, without a server: %v", err)
	}
	if _, err := client.Dial(l.url, l.seedFile, "main", "producer"); !errors.Is(err, client.ErrUnreachable) {
		t.Errorf("dial: %v", err)
	}
}

// If a client's key is revoked while the client is connected, its call fails with ErrDenied instead
// of waiting for the deadline.
func TestRevokedKeyFailsCallWithErrDenied(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	mine, other := newKey(t), newKey(t)
	srv := testkit.StartNATS(t, &server.Options{Port: porttest.Free(t), AuthTimeout: 60, Nkeys: []*server.NkeyUser{{Nkey: publicKey(t, mine)}}})
	file := writeSeedFile(t, mine)
	c, err := client.Open(t.Context(), client.Config{URL: srv.ClientURL(), User: "agent", KeyFile: file})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	srv.Options.Nkeys = []*server.NkeyUser{{Nkey: publicKey(t, other)}}
	srv.Restart()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if r, err := c.Do(ctx, newPaymentRequest("s", 1)); !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), "key") || ctx.Err() != nil {
		t.Errorf("%v, %v", r, err)
	}
	// The client reconnects once the key file contains the new key.
	if err := os.Rename(writeSeedFile(t, other), file); err != nil {
		t.Fatal(err)
	}
	if !wait.Until(ctx, time.Minute, 10*time.Millisecond, c.Conn().IsConnected) {
		t.Error(c.Conn().LastError())
	}
}
