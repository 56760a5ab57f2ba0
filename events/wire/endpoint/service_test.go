package endpoint

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"
)

const testTimeout = 3 * time.Minute

// A fixture holds a service and a client that are both connected to a real NATS server.
type fixture struct {
	*Service
	client *nats.Conn
	log    *lockedBuffer
}

type lockedBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *lockedBuffer) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.String()
}

func newFixture(t *testing.T) fixture {
	t.Helper()
	srv := testkit.StartNATS(t, &server.Options{MaxPayload: 4096})
	ctx, stop := context.WithCancel(context.Background())
	t.Cleanup(stop)
	log := &lockedBuffer{}
	conn := srv.Connect()
	s, err := New(ctx, conn, "1.2.3", slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return fixture{s, srv.Connect(), log}
}

func (f fixture) addHandler(t *testing.T, serve Serve) {
	t.Helper()
	if err := f.Add(wire.EffectGet, serve); err != nil {
		t.Fatal(err)
	}
	if err := f.conn.Flush(); err != nil { // ensure that the server has the subscription
		t.Fatal(err)
	}
}

var effectGetSubject = wire.APISubject("main", "producer", wire.EffectGet)

func (f fixture) request(t *testing.T, body string) *nats.Msg {
	t.Helper()
	m, err := f.client.Request(effectGetSubject, []byte(body), testTimeout)
	if err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	return m
}

// The value that the handler returns is sent as the reply body (invariant N3), and the caller's
// identity is taken from the request's subject (invariant N1).
func TestHandlerResultIsSentAsReply(t *testing.T) {
	f := newFixture(t)
	got := make(chan Request, 1)
	f.addHandler(t, func(_ context.Context, r Request) (any, *wire.Error) {
		got <- r
		return wire.Budget{Max: 3, Available: 2}, nil
	})
	m, err := f.client.RequestMsg(&nats.Msg{Subject: effectGetSubject, Data: []byte(`{"effect_id":"E"}`), Header: nats.Header{"traceparent": {"00-1"}}}, testTimeout)
	if err != nil {
		t.Fatal(err)
	}
	if want := `{"max":3,"reserved":0,"spent":0,"unknown":0,"available":2}`; string(m.Data) != want || len(m.Header) != 0 {
		t.Errorf("got %s %v, want %s", m.Data, m.Header, want)
	}
	r := <-got
	if r.Caller != (Caller{"main", "producer"}) || r.Verb != wire.EffectGet || string(r.Body) != `{"effect_id":"E"}` || r.Header.Get("traceparent") != "00-1" {
		t.Errorf("%+v", r)
	}
}

func checkRefusal(t *testing.T, m *nats.Msg, code wire.Code, status string) wire.ErrorReply {
	t.Helper()
	var body wire.ErrorReply
	if err := json.Unmarshal(m.Data, &body); err != nil || body.Error == nil {
		t.Fatalf("%s: %v", m.Data, err)
	}
	if body.Error.Code != code || m.Header.Get("Nats-Service-Error-Code") != status || m.Header.Get("Nats-Service-Error") != string(code) {
		t.Errorf("got %s %v, want %s %s", m.Data, m.Header, code, status)
	}
	return body
}

// A refusal is sent with the headers and body that specification section 6 specifies.
func TestRefusalHasErrorHeadersAndBody(t *testing.T) {
	f := newFixture(t)
	f.addHandler(t, func(context.Context, Request) (any, *wire.Error) {
		return nil, &wire.Error{Code: wire.TooLate, Message: "it is admitted", Field: "effect_id", Effect: &wire.Effect{EffectID: "E", State: wire.StateAdmitted}}
	})
	body := checkRefusal(t, f.request(t, ""), wire.TooLate, "409")
	if body.Error.Effect.EffectID != "E" || body.Error.Field != "effect_id" {
		t.Errorf("%+v", body.Error)
	}
}

// A request whose reply subject is not an inbox is dropped without being served or answered
// (invariant N2).
func TestRequestWithForgedReplySubjectIsDropped(t *testing.T) {
	f := newFixture(t)
	var served atomic.Int64
	f.addHandler(t, func(context.Context, Request) (any, *wire.Error) { served.Add(1); return struct{}{}, nil })
	forged, err := f.client.SubscribeSync(wire.LogSubject)
	if err != nil {
		t.Fatal(err)
	}
	for _, reply := range []string{wire.LogSubject, "", "effects.api.main.operator.effect.settle", "_INBOXES.x"} {
		if err := f.client.PublishMsg(&nats.Msg{Subject: effectGetSubject, Reply: reply, Data: []byte(`{}`)}); err != nil {
			t.Fatal(err)
		}
	}
	f.request(t, "") // once this is answered, the forged requests have been processed
	if n := served.Load(); n != 1 {
		t.Errorf("%d requests served, want 1", n)
	}
	if n, _, _ := forged.Pending(); n != 0 {
		t.Errorf("%d messages on %s", n, wire.LogSubject)
	}
	if got := strings.Count(f.log.text(), "dropping a request"); got != 4 {
		t.Errorf("%d drops logged:\n%s", got, f.log.text())
	}
}

// A request whose subject uses the reserved tenant "_" is refused, because that tenant does not
// identify a valid caller (invariant N1).
func TestReservedTenantIsRejected(t *testing.T) {
	f := newFixture(t)
	f.addHandler(t, func(context.Context, Request) (any, *wire.Error) { return struct{}{}, nil })
	m, err := f.client.Request("effects.api._.ledger.effect.get", nil, testTimeout)
	if err != nil {
		t.Fatal(err)
	}
	checkRefusal(t, m, wire.Forbidden, "403")
}

// A blocked request does not delay other requests. Once the in-flight limit is reached, new
// requests are refused until a slot becomes free.
func TestRequestsBeyondInFlightLimitAreRefused(t *testing.T) {
	f := newFixture(t)
	f.limit = 3
	entered, release := make(chan struct{}), make(chan struct{})
	f.addHandler(t, func(_ context.Context, r Request) (any, *wire.Error) {
		if string(r.Body) == "wait" {
			entered <- struct{}{}
			<-release
		}
		return string(r.Body), nil
	})
	var waiting sync.WaitGroup
	full := func(m *nats.Msg) bool { return m.Header.Get(wire.HeaderError) == string(wire.QuotaExceeded) }
	block := func() {
		waiting.Go(func() {
			m, err := f.client.Request(effectGetSubject, []byte("wait"), testTimeout)
			// retry, because a slot is freed only after the reply is sent
			for err == nil && full(m) {
				m, err = f.client.Request(effectGetSubject, []byte("wait"), testTimeout)
			}
			if err != nil || string(m.Data) != `"wait"` {
				t.Errorf("%v %v", m, err)
			}
		})
		<-entered
	}
	block()
	block()
	if m := f.request(t, "quick"); string(m.Data) != `"quick"` {
		t.Errorf("%s", m.Data)
	}
	block()
	checkRefusal(t, f.request(t, "quick"), wire.QuotaExceeded, "429")
	close(release)
	waiting.Wait()
	m := f.request(t, "quick")
	for full(m) {
		m = f.request(t, "quick")
	}
	if string(m.Data) != `"quick"` {
		t.Errorf("%s", m.Data)
	}
}

// If a handler panics, the caller gets an error reply and the service keeps running (invariant N3).
// The panic is logged, but the log message does not include the panic value.
func TestPanicProducesErrorReply(t *testing.T) {
	f := newFixture(t)
	f.addHandler(t, func(_ context.Context, r Request) (any, *wire.Error) {
		if len(r.Body) > 0 {
			panic("s3cr3t")
		}
		return struct{}{}, nil
	})
	checkRefusal(t, f.request(t, "x"), wire.LedgerUnavailable, "503")
	if m := f.request(t, ""); string(m.Data) != `{}` {
		t.Errorf("%s", m.Data)
	}
	if log := f.log.text(); !strings.Contains(log, "panic while serving") || strings.Contains(log, "s3cr3t") {
		t.Error(log)
	}
}

// If a handler's reply is too large or cannot be encoded, the service sends a refusal instead, so
// the request still gets exactly one reply (invariant N3).
func TestUnsendableReplyBecomesRefusal(t *testing.T) {
	f := newFixture(t)
	f.addHandler(t, func(_ context.Context, r Request) (any, *wire.Error) {
		if len(r.Body) > 0 {
			return strings.Repeat("x", 5000), nil
		}
		return make(chan int), nil
	})
	checkRefusal(t, f.request(t, "large"), wire.RecordTooLarge, "413")
	checkRefusal(t, f.request(t, ""), wire.LedgerUnavailable, "503")
}

// Stop waits until the running requests have been answered, and no new requests are started after
// it is called (invariant N4).
func TestStopWaitsForRunningRequests(t *testing.T) {
	f := newFixture(t)
	entered, release := make(chan struct{}), make(chan struct{})
	var served atomic.Int64
	f.addHandler(t, func(context.Context, Request) (any, *wire.Error) {
		served.Add(1)
		close(entered)
		<-release
		return struct{}{}, nil
	})
	answered := make(chan error, 1)
	go func() {
		_, err := f.client.Request(effectGetSubject, nil, testTimeout)
		answered <- err
	}()
	<-entered
	stopped := make(chan error, 1)
	go func() { stopped <- f.Stop() }()
	for stopping := false; !stopping; runtime.Gosched() {
		f.mu.Lock()
		stopping = f.stopped
		f.mu.Unlock()
	}
	for { // retry until the server has removed the subscription
		m, err := f.client.Request(effectGetSubject, nil, testTimeout)
		if errors.Is(err, nats.ErrNoResponders) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		checkRefusal(t, m, wire.LedgerUnavailable, "503")
	}
	select {
	case err := <-stopped:
		t.Fatalf("stopped while a request runs: %v", err)
	default:
	}
	close(release)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	if err := <-answered; err != nil {
		t.Error(err)
	}
	if err := f.Stop(); err != nil || served.Load() != 1 {
		t.Errorf("%v, %d served", err, served.Load())
	}
}

// NATS service discovery lists the verbs as endpoints of a single micro service (specification
// section 6).
func TestVerbsAreListedAsOneMicroService(t *testing.T) {
	f := newFixture(t)
	f.addHandler(t, func(context.Context, Request) (any, *wire.Error) {
		return nil, wire.NewError(wire.UnknownEffect, "no such effect")
	})
	f.request(t, "")
	m, err := f.client.Request("$SRV.INFO.effectd", nil, testTimeout)
	if err != nil {
		t.Fatal(err)
	}
	var info micro.Info
	if err := json.Unmarshal(m.Data, &info); err != nil {
		t.Fatal(err)
	}
	if len(info.Endpoints) != 1 || info.Version != "1.2.3" || info.Endpoints[0].Name != "effect-get" ||
		info.Endpoints[0].Subject != "effects.api.*.*.effect.get" || info.Endpoints[0].QueueGroup != "effectd" {
		t.Errorf("%s", m.Data)
	}
	if m, err = f.client.Request("$SRV.STATS.effectd", nil, testTimeout); err != nil || !strings.Contains(string(m.Data), `"refused":1`) {
		t.Errorf("%s %v", m.Data, err)
	}
}
