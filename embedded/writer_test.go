package embedded_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nkeys"
	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A fakeClock is a wall clock and a monotonic clock that the test controls.
type fakeClock struct {
	mu   sync.Mutex
	wall events.Instant
	mono time.Duration
}

func newFakeClock() *fakeClock { return &fakeClock{wall: events.InstantOf(time.Now())} }

func (c *fakeClock) read() ledger.Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ledger.Reading{Wall: c.wall, Mono: c.mono}
}

// advance moves both the wall clock and the monotonic clock forward by d. To move only the wall
// clock, use step.
func (c *fakeClock) advance(d time.Duration)       { c.move(d, d) }
func (c *fakeClock) stepWallClock(d time.Duration) { c.move(d, 0) }

func (c *fakeClock) move(wall, mono time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall, c.mono = c.wall.Add(wall), c.mono+mono
}

func newIncarnation() events.Incarnation {
	return events.Incarnation(ulid.MustNew(ulid.Now(), rand.Reader).String())
}

// startWriter runs a writer on a log until the test ends, starting from the log's current state.
func startWriter(t testing.TB, cfg ledger.Config, log eventlog.Log) *ledger.Ledger {
	t.Helper()
	l, stop := startStoppableWriter(t, cfg, log)
	t.Cleanup(stop)
	return l
}

func startStoppableWriter(t testing.TB, cfg ledger.Config, log eventlog.Log) (l *ledger.Ledger, stop func()) {
	t.Helper()
	cfg.Writer, cfg.Entropy, cfg.Logger = newIncarnation(), rand.Reader, newTestLogger()
	cfg.CommitTimeout = cmp.Or(cfg.CommitTimeout, waitTimeout)
	l = ledger.New(cfg, log, foldAndCheck(t, readAll(t, log)))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = l.Run(ctx) }()
	return l, func() { cancel(); <-done }
}

// mustDo submits a command and fails the test unless the command is accepted.
func mustDo(t testing.TB, l *ledger.Ledger, who events.Actor, c aggregate.Command) ledger.Outcome {
	t.Helper()
	o, err := l.Do(t.Context(), who, c)
	if err != nil {
		t.Fatal(err)
	}
	if o.Refusal != nil {
		t.Fatal(o.Refusal)
	}
	return o
}

var (
	producer = aggregate.Caller{Tenant: "main", Principal: "producer"}
	operator = aggregate.Caller{Tenant: "main", Principal: "operator"}
)

// bootstrap initializes a minimal ledger in which the given principals are producers.
func bootstrap(t testing.TB, l *ledger.Ledger, producers ...events.Principal) {
	t.Helper()
	bootstrapWithServiceURL(t, l, "http://127.0.0.1:1", producers...)
}

// bootstrapWithServiceURL is like bootstrap, but the ledger's operation sends its effects to the
// service at url.
func bootstrapWithServiceURL(t testing.TB, l *ledger.Ledger, url string, producers ...events.Principal) {
	t.Helper()
	users := []events.User{{Tenant: "main", Principal: "operator", Role: events.RoleOperator, PublicKey: newPublicKey(t)}}
	holders := []events.Actor{}
	for _, p := range producers {
		users = append(users, events.User{Tenant: "main", Principal: p, Role: events.RoleProducer, PublicKey: newPublicKey(t)})
		holders = append(holders, events.ActorOf("main", p))
	}
	contract, err := operation.Compile("charge.yaml", []byte(strings.ReplaceAll(chargeContract, "URL", url)))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []aggregate.Command{
		aggregate.OpenLedger{LedgerID: "01LEDGER", Writer: newIncarnation(), Node: "test", Program: "test", Fingerprint: events.ZeroDigest},
		aggregate.ChangeAccess{Users: users},
		aggregate.ChangePolicy{Text: policy.Default},
		aggregate.RegisterOperation{Contract: contract},
	} {
		mustDo(t, l, events.SystemActor, c)
	}
	at, _ := l.Now()
	mustDo(t, l, operator.Actor(), aggregate.OpenTask{Caller: operator, ExpiresAt: at.Add(24 * time.Hour),
		Request: wire.TaskOpenRequest{TaskID: "shop", Budgets: events.Amounts{"usd_cents": 1_000_000, "effects": 1_000_000}, Holders: holders}})
}

func newPublicKey(t testing.TB) string {
	t.Helper()
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	pub, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return pub
}

// newPrepareCommand converts a prepare request into the corresponding ledger command.
func newPrepareCommand(t testing.TB, c aggregate.Caller, r wire.PrepareRequest, admit bool) aggregate.Prepare {
	t.Helper()
	payload, err := operation.ParsePayload(r.Payload)
	if err != nil {
		t.Fatal(err)
	}
	return aggregate.Prepare{Caller: c, Request: r, RequestSHA256: r.Digest(), Payload: payload, Admit: admit}
}

// A waitSignalContext signals a WaitGroup when its Done method is first called.
type waitSignalContext struct {
	context.Context
	once    *sync.Once
	waiting *sync.WaitGroup
}

func newWaitSignalContext(ctx context.Context, notified *sync.WaitGroup) waitSignalContext {
	notified.Add(1)
	return waitSignalContext{ctx, new(sync.Once), notified}
}

func (c waitSignalContext) Done() <-chan struct{} {
	c.once.Do(c.waiting.Done)
	return c.Context.Done()
}
