package clustertest

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// An interceptConn is a connection to the writer on which a test can modify replies.
type interceptConn struct {
	*nats.Conn
	timeout time.Duration // per request; defaults to WaitTimeout
	mu      sync.Mutex
	// intercept modifies each reply. If it is nil, replies are unchanged.
	intercept func(subject string, reply *nats.Msg) (*nats.Msg, error)
}

func (c *interceptConn) RequestWithContext(ctx context.Context, subject string, body []byte) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.timeout, testnode.WaitTimeout))
	defer cancel()
	m, err := c.Conn.RequestWithContext(ctx, subject, body)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil || c.intercept == nil {
		return m, err
	}
	return c.intercept(subject, m)
}

// A remoteDispatcher is a standalone dispatcher that requests its claims from the node.
type remoteDispatcher struct {
	*peer.Remote
	conn   *interceptConn
	log    *eventlog.Stream
	self   events.Dispatcher
	spool  *spool.Spool
	anchor *anchor.Anchor
}

// Mark records an entry in the dispatcher's anchor.
func (rd *remoteDispatcher) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	head := rd.State().Head()
	return rd.anchor.Ensure(ctx, anchor.Mark{LedgerID: head.LedgerID, Fingerprint: head.Fingerprint, Seq: seq, SHA256: sha, Time: events.InstantOf(time.Now())})
}

// newRemoteDispatcher returns a dispatcher that is connected to the server and keeps its state up
// to date with the log until the test ends.
func newRemoteDispatcher(es *testnode.ExternalServer, id events.LedgerID) *remoteDispatcher {
	es.Helper()
	js := es.Connect()
	o := &remoteDispatcher{conn: &interceptConn{Conn: js.Conn()}, self: events.Dispatcher{Node: "outpost", Incarnation: testnode.NewIncarnation()}}
	var err error
	if o.log, err = eventlog.Attach(es.Context(), js, eventlog.Config{LedgerID: id}); err != nil {
		es.Fatal(err)
	}
	state := testnode.FoldAndCheck(es, testnode.ReadAll(es, o.log))
	head := state.Head()
	dir := es.TempDir()
	if err := anchor.Create(vfs.Default, dir, anchor.Mark{LedgerID: id, Fingerprint: head.Fingerprint, Seq: head.Seq, SHA256: head.SHA256}); err != nil {
		es.Fatal(err)
	}
	if o.anchor, err = anchor.Open(vfs.Default, dir); err != nil {
		es.Fatal(err)
	}
	if o.spool, err = spool.Open(vfs.Default, filepath.Join(es.TempDir(), "spool"), 1<<20); err != nil {
		es.Fatal(err)
	}
	o.Remote = peer.NewRemote(peer.Config{Timeout: testnode.WaitTimeout, Logger: testnode.NewLogger()}, o.conn, o.log, state)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- o.Run(ctx) }()
	es.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			es.Error(err)
		}
		_ = o.anchor.Close()
	})
	return o
}

// start runs the dispatcher until the test ends.
func (rd *remoteDispatcher) start(t testing.TB) {
	t.Helper()
	d := dispatcher.New(dispatcher.Config{Self: rd.self, Now: time.Now, Entropy: rand.Reader, SpoolAfter: time.Hour, Retry: 20 * time.Millisecond, Logger: testnode.NewLogger(),
		Adapters: map[string]dispatcher.Adapter{"http": dispatcher.HTTP{Now: time.Now}}}, rd, rd, rd.spool)
	deliveries := rd.log.Follow("dispatch-outpost", 1)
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

// newNodeWithRemoteDispatcher starts a node on an external server and creates a remote dispatcher
// for it. The node can send up to eight effects concurrently.
func newNodeWithRemoteDispatcher(t *testing.T, s *testnode.Service) (*testnode.Fixture, *testnode.ExternalServer, *remoteDispatcher) {
	r := testnode.Start(t, s, "concurrency: 32", "concurrency: 8")
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Opts.ShutdownBudget = testnode.WaitTimeout
	r.Start()
	t.Cleanup(r.Stop) // stop the node before the server
	o := newRemoteDispatcher(x, r.OpenHome().LedgerID())
	testnode.Eventually(t, "the node serves peers", func() bool {
		_, err := o.Do(t.Context(), events.SystemActor, aggregate.Abandon{EffectID: "none", IntentSHA256: events.ZeroDigest})
		return err == nil
	})
	return r, x, o
}

// countClaimsByNode returns the number of claims per node.
func countClaimsByNode(entries []events.Stored) map[string]int {
	claims := map[string]int{}
	for _, entry := range entries {
		for _, ev := range entry.Events {
			if d, ok := ev.Data.(events.Dispatched); ok {
				claims[d.Dispatcher.Node]++
			}
		}
	}
	return claims
}

// A dispatcher in another process uses the `effects.node.>` subjects to claim effects and report
// results. Each effect is sent exactly once, by either that dispatcher or the node's own
// (specification sections 6, 8).
func TestDispatchFromAnotherProcess(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r, x, o := newNodeWithRemoteDispatcher(t, s)
	results, err := x.Connect().Conn().SubscribeSync(wire.NodeSubject(r.OpenHome().LedgerID(), wire.NodeResult))
	if err == nil {
		err = results.SetPendingLimits(-1, -1)
	}
	if err != nil {
		t.Fatal(err)
	}
	arrived, unblock := s.HoldResponses()
	o.start(t)
	for i := range 64 {
		r.SubmitNoWait("r", fmt.Sprint(i))
	}
	// The node can send only eight effects at a time, so any additional sends must come from the
	// remote dispatcher.
	for range 16 {
		testnode.Receive(t, "both dispatchers fill their slots", arrived)
	}
	close(unblock)
	log := x.AttachLog(r.OpenHome().LedgerID())
	testnode.Eventually(t, "everything settles", func() bool { return testnode.CountEvents(testnode.ReadAll(t, log), events.TypeSettled, "") == 64 })
	s.CheckSends(t, 64)
	entries := testnode.ReadAll(t, log)
	testnode.FoldAndCheck(t, entries).EachEffect(func(e *aggregate.Effect) bool {
		if e.Settled.Outcome != events.OutcomeSucceeded || e.Settled.AuditIncomplete || testnode.CountEvents(entries, events.TypeDispatched, e.ID) != 1 {
			t.Errorf("effect %s: %+v, %d claims", e.ID, e.Settled, testnode.CountEvents(entries, events.TypeDispatched, e.ID))
		}
		return true
	})
	claims := countClaimsByNode(entries)
	t.Logf("claims: %v", claims)
	won := claims[o.self.Node]
	if won < 8 || 64-won < 8 {
		t.Fatalf("claims: %v", claims)
	}
	testnode.Eventually(t, "each result came over the wire", func() bool {
		n, _, err := results.Pending()
		// There may be extra messages, because a result is resent if it is not acknowledged in
		// time.
		return err == nil && n >= won
	})
	testnode.Eventually(t, "the spool is empty", func() bool { return o.spool.Len() == 0 })
	if o.Distrusted() != "" || o.anchor.Load().Seq == 0 {
		t.Fatal(o.Distrusted(), o.anchor.Load())
	}
	r.CheckBudget(0, 64*5, 0)
}

// If the reply to a claim request is lost, the dispatcher finds its claim in the log and sends the
// effect anyway.
func TestEffectIsSentAfterLostClaimReply(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r, x, o := newNodeWithRemoteDispatcher(t, s)
	o.conn.intercept = func(_ string, m *nats.Msg) (*nats.Msg, error) {
		if reply, refusal := wire.Decode[wire.DecisionReply](m.Data); refusal == nil && reply.Claimed {
			return nil, nats.ErrConnectionClosed
		}
		return m, nil
	}
	arrived, unblock := s.HoldResponses()
	o.start(t)
	for i := range 32 {
		r.SubmitNoWait("r", fmt.Sprint(i))
	}
	for range 16 {
		testnode.Receive(t, "both dispatchers fill their slots", arrived)
	}
	close(unblock)
	log := x.AttachLog(r.OpenHome().LedgerID())
	testnode.Eventually(t, "everything settles", func() bool { return testnode.CountEvents(testnode.ReadAll(t, log), events.TypeSettled, "") == 32 })
	s.CheckSends(t, 32)
	entries := testnode.ReadAll(t, log)
	if won := countClaimsByNode(entries)[o.self.Node]; won < 8 || testnode.CountEvents(entries, events.TypeDispatched, "") != 32 {
		t.Fatalf("the remote dispatcher won %d claims", won)
	}
	testnode.FoldAndCheck(t, entries).EachEffect(func(e *aggregate.Effect) bool {
		if e.Settled.Outcome != events.OutcomeSucceeded {
			t.Errorf("%+v %+v", e.Settled, e.Claim)
		}
		return true
	})
	r.CheckBudget(0, 32*5, 0)
}

// servePeers handles requests from other nodes until the test ends or the log becomes untrusted.
func servePeers(sw *testnode.SharedWriter, x *testnode.ExternalServer) (done chan struct{}) {
	conn := x.Connect().Conn()
	ctx, cancel := context.WithCancel(context.Background())
	done = make(chan struct{})
	go func() {
		defer close(done)
		if err := peer.Serve(ctx, conn, sw.Ledger, testnode.NewLogger()); err != nil {
			x.Error(err)
		}
	}()
	x.Cleanup(func() { cancel(); <-done })
	return done
}

// When a writer stops trusting the log, it reports this to its peers and stops serving them. A peer
// that receives this reply does not become untrusted itself.
func TestWriterWithUntrustedLogStopsServingPeers(t *testing.T) {
	t.Parallel()
	r, x, o := newNodeWithRemoteDispatcher(t, testnode.NewService(t))
	r.Stop()
	p := x.NewWriter(r.OpenHome().LedgerID(), "writer")
	done := servePeers(p, x)
	ask := func() wire.Code {
		_, err := o.Do(t.Context(), events.SystemActor, aggregate.Abandon{EffectID: "none", IntentSHA256: events.ZeroDigest})
		return testnode.RefusalCode(err)
	}
	testnode.Eventually(t, "the writer replies", func() bool { return ask() == "" })
	p.Distrust("distrusted by the test")
	if code := ask(); code != wire.LedgerUntrusted {
		t.Fatal(code)
	}
	testnode.Receive(t, "the writer stops serving", done)
	if code := ask(); code != wire.LedgerUnavailable || o.Distrusted() != "" {
		t.Fatal(code, o.Distrusted())
	}
}

// While the writer restarts, a result waits in the sender's spool, and the send is not repeated.
func TestResultsAreSpooledWhileWriterRestarts(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r, x, o := newNodeWithRemoteDispatcher(t, s)
	arrived, releases := make(chan struct{}, 16), sync.Map{}
	release := func(key events.IdempotencyKey) chan struct{} {
		c, _ := releases.LoadOrStore(key, make(chan struct{}))
		return c.(chan struct{})
	}
	s.SetHandler(func(w http.ResponseWriter, request *http.Request) {
		arrived <- struct{}{}
		select {
		case <-release(events.IdempotencyKey(request.Header.Get("Idempotency-Key"))):
			s.RespondOK(w, request)
		case <-request.Context().Done():
		}
	})
	o.start(t)
	var sent []wire.Effect
	for i := range 16 {
		sent = append(sent, r.SubmitNoWait("r", fmt.Sprint(i)))
	}
	for range 16 {
		testnode.Receive(t, "both dispatchers fill their slots", arrived)
	}
	log := x.AttachLog(r.OpenHome().LedgerID())
	claimed := testnode.FoldAndCheck(t, testnode.ReadAll(t, log))
	respond := func(isRemote bool) {
		for _, e := range sent {
			if (claimed.Effect(e.EffectID).Claim.Dispatcher == o.self) == isRemote {
				close(release(e.IdempotencyKey))
			}
		}
	}
	respond(false)
	r.Stop()
	respond(true)
	testnode.Eventually(t, "the results are spooled", func() bool { return o.spool.Len() == 8 })
	r.Start()
	testnode.Eventually(t, "everything settles", func() bool { return testnode.CountEvents(testnode.ReadAll(t, log), events.TypeSettled, "") == 16 })
	s.CheckSends(t, 16)
	testnode.FoldAndCheck(t, testnode.ReadAll(t, log)).EachEffect(func(e *aggregate.Effect) bool {
		if e.Settled.Outcome != events.OutcomeSucceeded || e.Settled.AuditIncomplete != (e.Claim.Dispatcher == o.self) {
			t.Errorf("%+v %+v", e.Settled, e.Claim)
		}
		return true
	})
	testnode.Eventually(t, "the spool is empty", func() bool { return o.spool.Len() == 0 })
}

// If the log contradicts the writer's reply, the dispatcher distrusts the writer and does not send
// the effect.
func TestWriterContradictedByLogIsDistrusted(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(*wire.DecisionReply){
		"another entry":   func(r *wire.DecisionReply) { r.SHA256 = events.ZeroDigest },
		"another's claim": func(r *wire.DecisionReply) { r.Claimed = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, x, o := newNodeWithRemoteDispatcher(t, testnode.NewService(t))
			r.Stop() // so that no dispatcher claims the effect
			p := x.NewWriter(r.OpenHome().LedgerID(), "writer")
			servePeers(p, x)
			e := testnode.MustDo(t, p.Ledger, testnode.Producer.Actor(), testnode.NewPrepareCommand(t, testnode.Producer, testnode.NewChargeRequest("r", "c", 5), true)).EffectID
			claim := func(nonce string) aggregate.ClaimEffect {
				return aggregate.ClaimEffect{EffectID: e, IntentSHA256: p.State().Effect(e).IntentSHA256(), Dispatcher: o.self,
					NonceSHA256: aggregate.DigestNonce(nonce), DeadlineMS: 60_000}
			}
			testnode.MustDo(t, p.Ledger, events.SystemActor, claim("another's"))
			testnode.Eventually(t, "the writer replies", func() bool {
				c, err := o.Do(t.Context(), events.SystemActor, claim("ours"))
				if err == nil && (c.Claimed || !c.Repeat || c.State.Effect(e).Claim == nil) {
					t.Fatalf("%+v", c)
				}
				return err == nil
			})
			o.conn.mu.Lock()
			o.conn.intercept = func(_ string, m *nats.Msg) (*nats.Msg, error) {
				reply, refusal := wire.Decode[wire.DecisionReply](m.Data)
				if refusal != nil {
					return nil, refusal
				}
				lie(&reply)
				return &nats.Msg{Data: events.CanonicalOf(reply)}, nil
			}
			o.conn.mu.Unlock()
			for range 2 {
				_, err := o.Do(t.Context(), events.SystemActor, claim("ours"))
				testnode.WantRefusal(t, err, wire.LedgerUntrusted)
			}
		})
	}
}

// A peer request that is malformed, for another ledger, or not allowed for peers is refused, and
// nothing is written.
func TestInvalidPeerRequestsAreRefused(t *testing.T) {
	t.Parallel()
	r, x, o := newNodeWithRemoteDispatcher(t, testnode.NewService(t))
	id := r.OpenHome().LedgerID()
	e := r.Submit("r", "c")
	before := r.LastSeq()
	conn := x.Connect().Conn()
	about := fmt.Sprintf(`"v":1,"ledger_id":%q,"effect_id":%q,"intent_sha256":%q`, id, e.EffectID, e.IntentSHA256)
	claim := `{` + about + `,"dispatcher":{"node":"n","incarnation":"i"},"nonce_sha256":"` + string(events.ZeroDigest) + `","deadline_ms":1000`
	result := `{` + about + `,"nonce":"guessed","result":{"outcome":"failed","reason":"classified","evidence":{"source":"adapter"}`
	for _, ask := range []struct {
		verb  wire.NodeVerb
		body  string
		code  wire.Code
		field string
	}{
		{wire.NodeClaim, `{`, wire.InvalidPayload, ""},
		{wire.NodeClaim, `[]`, wire.InvalidRequest, ""},
		{wire.NodeClaim, ``, wire.InvalidRequest, "deadline_ms"},
		{wire.NodeClaim, claim + `,"more":1}`, wire.InvalidRequest, "more"},
		{wire.NodeClaim, claim + `,"v":1}`, wire.InvalidPayload, "v"},
		{wire.NodeClaim, strings.Replace(claim, `"v":1`, `"v":2`, 1) + `}`, wire.InvalidRequest, "v"},
		{wire.NodeClaim, strings.Replace(claim, string(id), "01ANOTHER", 1) + `}`, wire.InvalidRequest, "ledger_id"},
		{wire.NodeClaim, strings.Replace(claim, `"deadline_ms":1000`, `"deadline_ms":-1`, 1) + `}`, wire.InvalidRequest, "deadline_ms"},
		{wire.NodeClaim, strings.Replace(claim, string(events.ZeroDigest), "0", 1) + `}`, wire.InvalidRequest, "nonce_sha256"},
		{wire.NodeResult, result + `,"more":1}}`, wire.InvalidRequest, "result.more"},
		{wire.NodeResult, strings.Replace(result, "failed", "lost", 1) + `}}`, wire.InvalidRequest, "result.outcome"},
		{wire.NodeResult, strings.Replace(result, string(id), "01ANOTHER", 1) + `}}`, wire.InvalidRequest, "ledger_id"},
		{wire.NodeAbandon, `{` + about + `,"detail":1}`, wire.InvalidRequest, "detail"},
		{wire.NodeAbandon, strings.Replace(`{`+about+`,"detail":"d"}`, string(id), "01ANOTHER", 1), wire.InvalidRequest, "ledger_id"},
	} {
		m, err := conn.Request(wire.NodeSubject(id, ask.verb), []byte(ask.body), testnode.WaitTimeout)
		if err != nil {
			t.Fatal(err)
		}
		var reply wire.ErrorReply
		if err := json.Unmarshal(m.Data, &reply); err != nil || reply.Error == nil {
			t.Errorf("%s %s: %s", ask.verb, ask.body, m.Data)
		} else if reply.Error.Code != ask.code || reply.Error.Field != ask.field || m.Header.Get(wire.HeaderError) != string(ask.code) {
			t.Errorf("%s %s: %v, want %s about %q", ask.verb, ask.body, reply.Error, ask.code, ask.field)
		}
	}
	// Nothing responds on another ledger's subject. In addition, a request that names the log's
	// subject as its reply subject must not get a reply.
	if _, err := conn.Request(wire.NodeSubject("01ANOTHER", wire.NodeClaim), []byte(claim+`}`), testnode.WaitTimeout); !errors.Is(err, nats.ErrNoResponders) {
		t.Error(err)
	}
	if err := conn.PublishRequest(wire.NodeSubject(id, wire.NodeClaim), wire.LogSubject, []byte(claim+`}`)); err != nil {
		t.Fatal(err)
	}
	// Make a few round trips to give the previous request time to have any side effects.
	for range 8 {
		if m, err := conn.Request(wire.NodeSubject(id, wire.NodeClaim), []byte(claim+`}`), testnode.WaitTimeout); err != nil || m.Header.Get(wire.HeaderError) != "" {
			t.Error(m, err)
		}
	}
	// A report with a guessed nonce is refused.
	o2, err := o.Do(t.Context(), events.SystemActor, aggregate.Report{EffectID: e.EffectID, IntentSHA256: e.IntentSHA256, Nonce: "guessed",
		Result: aggregate.Result{Outcome: events.OutcomeFailed, Reason: events.ReasonClassified, Evidence: events.Evidence{Source: "adapter"}}})
	if err != nil || o2.Refusal == nil || o2.Refusal.Code != wire.Forbidden {
		t.Error(o2.Refusal, err)
	}
	// Peers are not allowed to submit any other commands.
	for who, c := range map[events.Actor]aggregate.Command{
		testnode.Producer.Actor(): aggregate.Abandon{EffectID: e.EffectID, IntentSHA256: e.IntentSHA256},
		events.SystemActor:        aggregate.Orphaned{EffectID: e.EffectID},
	} {
		if _, err := o.Do(t.Context(), who, c); err == nil {
			t.Errorf("%T of %s was accepted", c, who)
		}
	}
	if after := r.LastSeq(); after != before {
		t.Errorf("%d entries were written", after-before)
	}
	testnode.WantSettled(t, r.GetEffect(e.EffectID), events.OutcomeSucceeded)
}
