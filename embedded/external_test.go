package embedded_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/wire"
)

// An externalServer is a standalone NATS server that uses the configuration that effectd generates.
type externalServer struct {
	testing.TB
	options *server.Options
	server  *server.Server
	keyFile string
}

// switchToExternalServer starts an external NATS server on the node's existing JetStream store and
// configures the node to use that server. The node must be stopped.
func (r *fixture) switchToExternalServer(edits ...func(string) string) *externalServer {
	r.Helper()
	x := newExternalServer(r, r.openHome(), r.openHome().NATSDir(), edits...)
	r.writeFile("effectd.yaml", "replicas: 1\n")
	r.opts.NATSURL, r.opts.NKeyFile, r.opts.FailoverTimeout = x.server.ClientURL(), x.keyFile, longFailoverTimeout
	return x
}

// newExternalServer starts a NATS server that accepts the keys of the ledger in h. The server runs
// until the test ends.
func newExternalServer(t testing.TB, h *home.Home, store string, edits ...func(string) string) *externalServer {
	t.Helper()
	x := &externalServer{TB: t, options: &server.Options{}}
	var err error
	if x.keyFile, err = h.LedgerKeyFile(); err != nil {
		t.Fatal(err)
	}
	text, err := h.ServerConfig(x.keyFile, store)
	if err != nil {
		t.Fatal(err)
	}
	for _, edit := range edits {
		text = edit(text)
	}
	if err := x.options.ProcessConfigString(text); err != nil {
		t.Fatal(err)
	}
	x.options.Host, x.options.Port = "127.0.0.1", porttest.Free(t)
	x.options.NoSigs, x.options.NoLog, x.options.AuthTimeout, x.options.DisableShortFirstPing = true, true, waitTimeout.Seconds(), true
	t.Cleanup(x.stop)
	x.start()
	return x
}

// start starts the server. A restarted server listens on the same port as before.
func (es *externalServer) start() {
	es.Helper()
	var err error
	if es.server, err = server.NewServer(es.options.Clone()); err != nil {
		es.Fatal(err)
	}
	es.server.Start()
	if !es.server.ReadyForConnections(waitTimeout) {
		es.Fatal("the server is not ready")
	}
}

func (es *externalServer) stop() {
	if es.server != nil {
		es.server.Shutdown()
		es.server.WaitForShutdown()
		es.server = nil
	}
}

// connect connects to JetStream as the ledger's user.
func (es *externalServer) connect() jetstream.JetStream {
	es.Helper()
	keys, err := home.LoadServiceKeys(es.keyFile)
	if err != nil {
		es.Fatal(err)
	}
	conn, err := natsserver.Dial(es.Context(), es.server.ClientURL(), natsserver.Ledger, keys[natsserver.Ledger], newTestLogger())
	if err != nil {
		es.Fatal(err)
	}
	es.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		es.Fatal(err)
	}
	return js
}

// attachLog opens a new connection to the server and attaches to the event log of the given ledger.
func (es *externalServer) attachLog(id events.LedgerID) *eventlog.Stream {
	es.Helper()
	log, err := eventlog.Attach(es.Context(), es.connect(), eventlog.Config{LedgerID: id})
	if err != nil {
		es.Fatal(err)
	}
	return log
}

// A sharedWriter is one of several writers that append to the same log. Each of them has its own
// dispatcher.
type sharedWriter struct {
	*ledger.Ledger
	log  *eventlog.Stream
	self events.Dispatcher
}

func readSystemClock() ledger.Reading {
	t := time.Now()
	return ledger.Reading{Wall: events.InstantOf(t), Mono: t.Sub(clockOrigin)}
}

var clockOrigin = time.Now()

// newWriter starts a writer on the log.
func (es *externalServer) newWriter(id events.LedgerID, name string) *sharedWriter {
	es.Helper()
	p := &sharedWriter{log: es.attachLog(id), self: events.Dispatcher{Node: name, Incarnation: newIncarnation()}}
	p.Ledger = startWriter(es, ledger.Config{Read: readSystemClock, Shared: true}, p.log)
	return p
}

// startDispatcher runs a dispatcher until the test ends.
func (sw *sharedWriter) startDispatcher(t testing.TB, name string) {
	t.Helper()
	sp, err := spool.Open(vfs.Default, filepath.Join(t.TempDir(), "spool"), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	d := dispatcher.New(dispatcher.Config{Self: sw.self, Now: time.Now, Entropy: rand.Reader, Logger: newTestLogger(),
		Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, sw.Ledger, noopAnchor{}, sp)
	deliveries, err := sw.log.Deliveries(t.Context(), name, 1)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx, deliveries) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		deliveries.Stop()
	})
}

// noopAnchor is an anchor that records nothing.
type noopAnchor struct{}

func (noopAnchor) Mark(context.Context, uint64, events.Digest) error { return nil }

// Two writers that share a log can delay each other, but they never disagree about the state. An
// effect that is submitted through both writers is admitted, claimed and sent only once, and no
// other effect is lost (specification sections 2, 7, 19).
func TestTwoWritersSendEachEffectOnce(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	held, err := r.userClient("producer").Prepare(t.Context(), newChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	r.stop()
	x := r.switchToExternalServer()
	id := r.openHome().LedgerID()
	parties := []*sharedWriter{x.newWriter(id, "a"), x.newWriter(id, "b")}
	for i, p := range parties {
		p.startDispatcher(t, fmt.Sprintf("dispatch-%d", i))
	}
	var won atomic.Int64
	var group sync.WaitGroup
	begin := make(chan struct{})
	for i := range 64 {
		p := parties[i%2]
		group.Go(func() {
			<-begin
			o, err := p.Do(t.Context(), producer.Actor(), aggregate.Admit{Caller: producer,
				Request: wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: newSealedContext("r", "held")}})
			if err != nil || o.Refusal != nil {
				t.Errorf("error = %v, refusal = %v; want neither", err, o.Refusal)
			} else if e := o.State.Effect(held.EffectID); e.Admission == nil {
				t.Error("the outcome's state predates the admission")
			} else if !o.Repeat {
				won.Add(1)
			}
		})
		other := newPrepareCommand(t, producer, newChargeRequest("r", fmt.Sprint(i), 5), true)
		group.Go(func() {
			<-begin
			if o, err := p.Do(t.Context(), producer.Actor(), other); err != nil || o.Refusal != nil {
				t.Errorf("different request: error = %v, refusal = %v; want neither", err, o.Refusal)
			}
		})
		same := newPrepareCommand(t, producer, newChargeRequest("r", fmt.Sprint(i/2), 5), true)
		group.Go(func() {
			<-begin
			if o, err := p.Do(t.Context(), producer.Actor(), same); err != nil || o.Refusal != nil {
				t.Errorf("same request: error = %v, refusal = %v; want neither", err, o.Refusal)
			}
		})
	}
	close(begin)
	group.Wait()
	if won.Load() != 1 {
		t.Fatalf("%d admissions won", won.Load())
	}
	log := x.attachLog(id)
	eventually(t, "everything settles", func() bool {
		return countEvents(readAll(t, log), events.TypeSettled, "") == 65
	})
	entries := readAll(t, log)
	state := foldAndCheck(t, entries)
	state.EachEffect(func(e *aggregate.Effect) bool {
		for _, typ := range []events.Type{events.TypePrepared, events.TypeAdmitted, events.TypeDispatched, events.TypeSettled} {
			if n := countEvents(entries, typ, e.ID); n != 1 {
				t.Errorf("effect %s: %d events %s", e.ID, n, typ)
			}
		}
		return true
	})
	s.checkSends(t, 65)
	writers, claims := map[events.Incarnation]int{}, map[string]int{}
	for _, entry := range entries {
		writers[entry.Writer]++
		for _, ev := range entry.Events {
			if d, ok := ev.Data.(events.Dispatched); ok {
				claims[d.Dispatcher.Node]++
			}
		}
	}
	t.Logf("entries per writer: %v; claims: %v", writers, claims)
	// Each writer's state matches the log.
	for _, p := range parties {
		mustDo(t, p.Ledger, producer.Actor(), newPrepareCommand(t, producer, newChargeRequest("r", "0", 5), true))
		if got := p.State().Digest(); got != state.Digest() {
			t.Error("a writer's state is not the fold of the log")
		}
	}
}

// When two dispatchers claim an effect concurrently, exactly one succeeds.
func TestOnlyOneConcurrentClaimSucceeds(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	id := r.openHome().LedgerID()
	parties := []*sharedWriter{x.newWriter(id, "a"), x.newWriter(id, "b")}
	for n := range 16 {
		o := mustDo(t, parties[n%2].Ledger, producer.Actor(), newPrepareCommand(t, producer, newChargeRequest("r", fmt.Sprint(n), 5), true))
		intent := o.State.Effect(o.EffectID).IntentSHA256()
		var won, known atomic.Int64
		var group sync.WaitGroup
		for i := range 8 {
			p := parties[i%2]
			group.Go(func() {
				c, err := p.Do(t.Context(), events.SystemActor, aggregate.ClaimEffect{EffectID: o.EffectID, IntentSHA256: intent, Dispatcher: p.self,
					NonceSHA256: aggregate.DigestNonce(fmt.Sprint(i)), DeadlineMS: 60_000})
				switch {
				case err != nil:
					t.Error(err)
				case c.Claimed:
					won.Add(1)
				case c.Refusal != nil:
					// A claim is always checked against the latest state before it is refused.
					t.Errorf("claim refused with %v, want a win or a repeat", c.Refusal)
				default:
					known.Add(1)
				}
			})
		}
		group.Wait()
		if won.Load() != 1 || known.Load() != 7 {
			t.Fatalf("%d claims of effect %d won, %d saw it", won.Load(), n, known.Load())
		}
	}
	entries := readAll(t, x.attachLog(id))
	if n := countEvents(entries, events.TypeDispatched, ""); n != 16 {
		t.Fatalf("the log has %d claims, want 16", n)
	}
	foldAndCheck(t, entries)
}

// A node works end to end with an external server.
func TestExternalServer(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	first := r.submit("r", "embedded")
	r.stop()
	x := r.switchToExternalServer()
	r.start()
	if ready := r.node.Ready(); !ready.Trusted || ready.NATSURL != x.server.ClientURL() {
		t.Fatalf("%+v", ready)
	}
	second := r.submit("r", "external")
	wantSettled(t, second, events.OutcomeSucceeded)
	if second.Receipt.StoreFingerprint != first.Receipt.StoreFingerprint {
		t.Error("the store fingerprint changed")
	}
	// The node survives a restart of the server.
	x.stop()
	x.start()
	eventually(t, "the node is back", func() bool {
		e, err := r.newClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "after", 5), Wait: wire.WaitTerminal})
		return err == nil && e.State == wire.StateSettled
	})
	s.checkSends(t, 3)
	r.checkBudget(0, 15, 0)
	foldAndCheck(t, readAll(t, r.attachLog()))
	r.stop()
	x.stop()
	r.opts.NATSURL, r.opts.NKeyFile = "", "" // back to the embedded server
	r.start()
	wantSettled(t, r.submit("r", "home"), events.OutcomeSucceeded)
	s.checkSends(t, 4)
	r.stop()
	checkProjection(t, r)
}
