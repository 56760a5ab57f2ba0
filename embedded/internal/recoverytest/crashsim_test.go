package recoverytest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
	"github.com/effectd/effectd/reconciler"
)

// A seam is a boundary at which the simulation can inject a crash. Each seam separates the node
// from something that survives the crash, such as the log, a file or the external service.
type seam string

const (
	seamAppend     seam = "append"     // an append to the log
	seamSend       seam = "send"       // a send by the adapter
	seamQuery      seam = "question"   // a query to the service
	seamSpool      seam = "spool"      // a write to the spool's files
	seamAnchor     seam = "anchor"     //
	seamProjection seam = "projection" //
)

// A crashPoint is the moment before or after the nth call through a seam. File writes only have a
// "before" point, because crashing after one write is equivalent to crashing before the next.
type crashPoint struct {
	seam  seam
	n     int64
	after bool
	// unsynced is the percentage of unsynced data that survives the crash.
	unsynced int
}

func (p crashPoint) String() string {
	when := "before"
	if p.after {
		when = "after"
	}
	return fmt.Sprintf("%s %s %d, %d%% of unsynced data kept", when, p.seam, p.n, p.unsynced)
}

// A simulation holds the state that survives a node crash: the log, the disk and the service.
type simulation struct {
	testing.TB
	log          *eventlog.Memory
	disk         *vfs.MemFS
	service      *simService
	audit        *audit.Audit
	audited      uint64
	known        map[events.EffectID]wire.State // the states that users have seen
	random       *mathrand.Rand
	began        time.Time // shared clock origin for all incarnations
	incarnations int

	restored       bool // whether a restore has removed entries from the log
	historyMissing bool // whether the owner has confirmed the loss of log entries
}

func newSimulation(t testing.TB, seed uint64) *simulation {
	t.Helper()
	r := rehearsal.New()
	if d := r.Do(aggregate.RegisterOperation{Contract: retryingChargeContract()}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	if d := r.Do(aggregate.RegisterOperation{Contract: callContract()}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	w := &simulation{TB: t, random: mathrand.New(mathrand.NewPCG(seed, 1)), began: time.Now(),
		service: &simService{keys: map[string]events.IdempotencyKey{}, rejected: map[events.IdempotencyKey]int{}, done: map[events.IdempotencyKey]bool{}}}
	w.reset(r.Entries)
	return w
}

var retryingChargeContract = sync.OnceValue(rehearsal.RetryingCharge)

// restore replaces the log and the disk with a backup that contains only the given entries. The
// simulated service keeps its records. If `confirmed` is false, the ledger does not notice the
// restore, as happens when a whole machine is rolled back.
func (sim *simulation) restore(entries []events.Stored, confirmed bool) {
	sim.Helper()
	sim.reset(entries)
	sim.restored, sim.historyMissing = true, confirmed
}

// reset replaces the log with the given entries. It also replaces the disk with a new one that
// contains only an anchor for those entries.
func (sim *simulation) reset(entries []events.Stored) {
	t := sim.TB
	t.Helper()
	sim.log, sim.disk = eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time()), vfs.NewCrashableMem()
	sim.audit, sim.audited, sim.known = audit.New(), 0, map[events.EffectID]wire.State{}
	sim.service.sends, sim.service.accepted = map[attempt]int{}, map[attempt]bool{}
	for _, e := range entries {
		if err := sim.log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	head := testnode.FoldAndCheck(t, entries).Head()
	for _, dir := range []string{"anchor", "spool", "projection"} {
		if err := errors.Join(sim.disk.MkdirAll(dir, 0o700), syncDir(sim.disk, "")); err != nil {
			t.Fatal(err)
		}
	}
	if err := anchor.Create(sim.disk, "anchor", anchor.Mark{LedgerID: head.LedgerID, Fingerprint: head.Fingerprint, Seq: head.Seq, SHA256: head.SHA256}); err != nil {
		t.Fatal(err)
	}
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// An attempt identifies one try of a step from the service's point of view. All attempts of a step
// have the same idempotency key but different numbers.
type attempt struct {
	key    events.IdempotencyKey
	number int // 0 for the first attempt
}

func newAttempt(b *events.Binding) attempt {
	if b.Retry == nil {
		return attempt{key: b.IdempotencyKey}
	}
	return attempt{b.IdempotencyKey, b.Retry.Number}
}

// simService simulates the external service. If an account's name starts with "busy", the service
// rejects the first two requests for that account as rate-limited. Each of these accounts is used
// by only one step.
type simService struct {
	mu       sync.Mutex
	sends    map[attempt]int                  // number of sends per attempt since the last restore
	accepted map[attempt]bool                 // attempts accepted since the last restore
	keys     map[string]events.IdempotencyKey // the idempotency key used for each "busy" account
	rejected map[events.IdempotencyKey]int
	done     map[events.IdempotencyKey]bool
	replays  int      // number of requests whose key had already been charged
	rekeyed  []string // "busy" accounts for which the service saw more than one key
}

// charge handles one request and reports whether it was accepted.
func (s *simService) charge(key events.IdempotencyKey, b *events.Binding) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sends[newAttempt(b)]++
	if strings.HasPrefix(b.Resource, "account/busy") {
		if first, known := s.keys[b.Resource]; known && first != key {
			s.rekeyed = append(s.rekeyed, b.Resource)
		}
		s.keys[b.Resource] = key
		if s.rejected[key] < 2 {
			s.rejected[key]++
			return false
		}
	}
	s.replays += testnode.BoolToInt(s.done[key])
	s.done[key], s.accepted[newAttempt(b)] = true, true
	return true
}

func (s *simService) hasAccepted(b *events.Binding) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accepted[newAttempt(b)]
}

func (s *simService) hasChargedKey(key events.IdempotencyKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.done[key]
}

// A simNode is one incarnation of a simulated node. It is assembled from the real components, with
// hooks that can inject a crash at every [seam].
type simNode struct {
	*simulation
	crashAt     crashPoint // if zero, the node does not crash
	disk        *vfs.MemFS
	counts      map[seam]*atomic.Int64
	crashMu     sync.Mutex
	crashed     chan struct{}
	crashedDisk *vfs.MemFS // the disk as of the crash

	self       events.Dispatcher
	anchor     *anchor.Anchor
	projection *projector.Projection
	ledger     *ledger.Ledger
	reconcile  *reconciler.Reconciler
	sender     *dispatcher.Dispatcher
	parts      []*backgroundTask
}

// A backgroundTask is a goroutine that a simNode has started.
type backgroundTask struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func (sn *simNode) spawn(work func(context.Context)) {
	ctx, end := context.WithCancel(context.Background())
	r := &backgroundTask{cancel: end, done: make(chan struct{})}
	go func() { defer close(r.done); work(ctx) }()
	sn.parts = append(sn.parts, r)
}

// newNode creates an incarnation that starts from the state left by the previous one.
func (sim *simulation) newNode(until crashPoint) *simNode {
	sim.Helper()
	sim.incarnations++
	l := &simNode{simulation: sim, crashAt: until, disk: sim.disk, counts: map[seam]*atomic.Int64{}, crashed: make(chan struct{}),
		self: events.Dispatcher{Node: rehearsal.Node, Incarnation: testnode.NewIncarnation()}}
	for _, s := range []seam{seamAppend, seamSend, seamQuery, seamSpool, seamAnchor, seamProjection} {
		l.counts[s] = new(atomic.Int64)
	}
	return l
}

// crossSeam counts a call through seam s, and crashes the node if this call is the configured crash
// point. It returns false if the node has crashed.
func (sn *simNode) crossSeam(s seam, after bool) bool {
	n := sn.counts[s].Load()
	if !after {
		n = sn.counts[s].Add(1)
	}
	if sn.crashAt.seam == s && sn.crashAt.n == n && sn.crashAt.after == after {
		sn.crash()
	}
	return !sn.hasCrashed()
}

// crash crashes the node. Unsynced data on the disk may be lost.
func (sn *simNode) crash() {
	sn.crashMu.Lock()
	defer sn.crashMu.Unlock()
	if sn.hasCrashed() {
		return
	}
	sn.crashedDisk = sn.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: sn.crashAt.unsynced, RNG: mathrand.New(mathrand.NewPCG(sn.random.Uint64(), 2))})
	close(sn.crashed)
}

func (sn *simNode) hasCrashed() bool {
	select {
	case <-sn.crashed:
		return true
	default:
		return false
	}
}

var errCrashed = errors.New("the node has crashed")

// instrumentedFS returns a wrapper around the simulated disk that counts each write as a call
// through seam s. Writes that are made after the crash are discarded.
func (sn *simNode) instrumentedFS(s seam) vfs.FS {
	return errorfs.Wrap(sn.disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			sn.crossSeam(s, false)
		}
		return nil
	}))
}

// Append appends to the log, unless the node has crashed.
func (sn *simNode) Append(ctx context.Context, e events.Stored) error {
	if !sn.crossSeam(seamAppend, false) {
		return fmt.Errorf("%w: %w", eventlog.ErrClosed, errCrashed)
	}
	err := sn.log.Append(ctx, e)
	if !sn.crossSeam(seamAppend, true) {
		return fmt.Errorf("%w: %w", eventlog.ErrClosed, errCrashed)
	}
	return err
}

func (sn *simNode) Read(ctx context.Context, from uint64, largest int) ([]events.Stored, error) {
	if sn.hasCrashed() {
		return nil, errCrashed
	}
	return sn.log.Read(ctx, from, largest)
}

func (sn *simNode) Last(ctx context.Context) (uint64, error) { return sn.log.Last(ctx) }

// Mark records an entry in the anchor.
func (sn *simNode) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	head := sn.ledger.State().Head()
	return sn.anchor.Ensure(ctx, anchor.Mark{LedgerID: head.LedgerID, Fingerprint: head.Fingerprint, Seq: seq, SHA256: sha})
}

// Render implements [dispatcher.Adapter].
func (sn *simNode) Render(s dispatcher.Send) (dispatcher.Shot, error) { return simShot{sn, s}, nil }

type simShot struct {
	*simNode
	send dispatcher.Send
}

// Fire charges the account. It drops the response if the account's name contains "deaf".
func (s simShot) Fire(context.Context, time.Time) aggregate.Result {
	lost := aggregate.Result{Outcome: events.OutcomeUnknown, Reason: events.ReasonResponseLost, Evidence: events.Evidence{Source: "adapter"}}
	if !s.crossSeam(seamSend, false) {
		return lost
	}
	accepted := s.service.charge(s.send.IdempotencyKey, &s.send.Binding)
	if !s.crossSeam(seamSend, true) || strings.Contains(s.send.Binding.Resource, "deaf") {
		return lost
	}
	if !accepted {
		return aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonClassified, Retry: true,
			Evidence: events.Evidence{Source: "adapter", Status: 429, Rule: rehearsal.RetryRule}}
	}
	return aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonClassified, Evidence: events.Evidence{Source: "adapter", Status: 200}}
}

// Ask queries the simulated service.
func (sn *simNode) Ask(_ context.Context, call operation.Call, _ time.Time) (operation.Response, error) {
	if !sn.crossSeam(seamQuery, false) {
		return operation.Response{}, errCrashed
	}
	_, key, _ := strings.Cut(call.URL, "key=")
	answer := operation.Response{Status: 404}
	if sn.service.hasChargedKey(events.IdempotencyKey(key)) {
		answer.Status = 200
	}
	if !sn.crossSeam(seamQuery, true) {
		return operation.Response{}, errCrashed
	}
	return answer, nil
}

// Again always fails, because the simulation never resubmits.
func (sn *simNode) Again(context.Context, *aggregate.Effect, operation.Payload, *operation.Contract, func(string) (string, bool), time.Time) (operation.Response, error) {
	return operation.Response{}, errors.New("nothing is resubmitted here")
}

func noSecret(string) (string, bool) { return "", false }

// start takes over the ledger in the same way as a real node. If it returns an error, this
// incarnation of the node cannot be used.
func (sn *simNode) start(ctx context.Context) (err error) {
	if sn.projection, err = sn.openProjection(); err != nil {
		return err
	}
	if sn.anchor, err = anchor.Open(sn.instrumentedFS(seamAnchor), "anchor"); err != nil {
		return err
	}
	last, _ := sn.log.Last(ctx)
	if mark := sn.anchor.Load(); mark.Seq > last {
		sn.Fatalf("incarnation %d: the anchor has seen entry %d, but the log ends at %d", sn.incarnations, mark.Seq, last)
	}
	if err := sn.projection.CatchUp(ctx, sn.log, nil); err != nil {
		return err
	}
	read := func() ledger.Reading {
		at := time.Since(sn.began)
		return ledger.Reading{Wall: rehearsal.Start.Add(time.Duration(sn.incarnations)*time.Second + at), Mono: at}
	}
	sn.ledger = ledger.New(ledger.Config{Writer: sn.self.Incarnation, Read: read, Entropy: rand.Reader}, sn, sn.projection.State().Branch())
	sn.spawn(func(ctx context.Context) { _ = sn.ledger.Run(ctx) })
	limits, fingerprint := sn.ledger.State().Head().Limits, sn.ledger.State().Head().Fingerprint
	if err := sn.do(ctx, events.SystemActor, aggregate.OpenLedger{LedgerID: rehearsal.LedgerID, Writer: sn.self.Incarnation, Node: rehearsal.Node,
		Program: "mortal", Limits: limits, Fingerprint: fingerprint}); err != nil {
		return err
	}
	sn.spawn(func(ctx context.Context) { _ = sn.projection.Run(ctx, sn.log) })
	if sn.historyMissing {
		if err := sn.recordGap(ctx); err != nil {
			return err
		}
	}
	return sn.startDispatcher(ctx)
}

// recordGap records that history is missing and marks open effects as unknown, as a node does after
// `ledger confirm-place`.
func (sn *simNode) recordGap(ctx context.Context) (err error) {
	if head := sn.ledger.State().Head(); head.Gap == nil {
		err = sn.do(ctx, events.SystemActor, aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored"},
			HistoryMissing: true, Since: head.Time})
	}
	for err == nil && len(sn.ledger.State().Astray(1)) > 0 {
		err = sn.do(ctx, events.SystemActor, aggregate.LoseTrack{Limit: 8})
	}
	return err
}

// openProjection opens the projection, resetting it if a rebuild is needed.
func (sn *simNode) openProjection() (*projector.Projection, error) {
	opts := projector.Options{FS: sn.instrumentedFS(seamProjection), Now: func() events.Instant { return rehearsal.Start }}
	p, err := projector.Open("projection", opts)
	if !errors.Is(err, projector.ErrRebuild) {
		return p, err
	}
	if err := projector.Reset("projection", opts); err != nil {
		return nil, err
	}
	return projector.Open("projection", opts)
}

// startDispatcher settles the claims of earlier incarnations, and then starts the dispatcher.
func (sn *simNode) startDispatcher(ctx context.Context) error {
	sp, err := spool.Open(sn.instrumentedFS(seamSpool), "spool", 1<<20)
	if err != nil {
		return err
	}
	d := dispatcher.New(dispatcher.Config{Self: sn.self, Now: time.Now, Entropy: rand.Reader, Retry: time.Millisecond, Secret: noSecret,
		Adapters: map[string]dispatcher.Adapter{operation.KindHTTP: sn}}, sn.ledger, sn, sp)
	if err := d.Replay(ctx); err != nil {
		return err
	}
	for _, id := range sn.ledger.State().Orphans() {
		if err := sn.do(ctx, events.SystemActor, aggregate.Orphaned{EffectID: id}); err != nil {
			return err
		}
	}
	deliveries := sn.log.Follow("dispatch", 1)
	sn.spawn(func(ctx context.Context) {
		defer deliveries.Stop()
		_ = d.Run(ctx, deliveries)
	})
	sn.sender = d
	sn.reconcile = reconciler.New(reconciler.Config{Self: sn.self, Now: time.Now, Secret: noSecret, Asker: sn}, sn.ledger, sn)
	return nil
}

// do submits a command. If the ledger refuses the command, do returns the refusal as an error.
func (sn *simNode) do(ctx context.Context, who events.Actor, c aggregate.Command) error {
	_, err := sn.decide(ctx, who, c)
	return err
}

func (sn *simNode) decide(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	o, err := sn.ledger.Do(ctx, who, c)
	if err == nil && o.Refusal != nil {
		err = o.Refusal
	}
	return o, err
}

// stop shuts down this incarnation of the node, whether or not it has crashed. The durable state is
// preserved for the next incarnation.
func (sn *simNode) stop() {
	sn.Helper()
	// stop the dispatcher, then the projection, then the writer
	for i := len(sn.parts) - 1; i >= 0; i-- {
		sn.parts[i].cancel()
		<-sn.parts[i].done
	}
	if sn.projection != nil {
		_ = sn.projection.Close()
	}
	if sn.anchor != nil {
		_ = sn.anchor.Close()
	}
	if sn.hasCrashed() {
		sn.simulation.disk = sn.crashedDisk
	}
	sn.checkInvariants()
}

// checkInvariants checks that the log passes the audit, that nothing was sent twice, and that no
// step was sent with two keys.
func (sim *simulation) checkInvariants() {
	sim.Helper()
	for {
		entries, err := sim.log.Read(sim.Context(), sim.audited+1, 0)
		if err != nil {
			sim.Fatal(err)
		}
		if len(entries) == 0 {
			break
		}
		for _, e := range entries {
			sim.audit.Entry(e)
			sim.audited = e.Seq
		}
	}
	if first := sim.audit.Report().First; first != nil {
		sim.Fatalf("incarnation %d: audit finding: %+v", sim.incarnations, first)
	}
	sim.service.mu.Lock()
	defer sim.service.mu.Unlock()
	for a, n := range sim.service.sends {
		if n > 1 {
			sim.Fatalf("incarnation %d: %v was sent %d times", sim.incarnations, a, n)
		}
	}
	if len(sim.service.rekeyed) > 0 {
		sim.Fatalf("incarnation %d: the steps for %v were sent with more than one key", sim.incarnations, sim.service.rekeyed)
	}
	if sim.service.replays > 0 && !sim.restored {
		sim.Fatalf("incarnation %d: a step was sent again after the service had charged it", sim.incarnations)
	}
}

// recordReply records that a user has seen effect e in its current state.
func (sim *simulation) recordReply(e *aggregate.Effect) { sim.known[e.ID] = e.State }

// lifecycleRank returns the position of a state in an effect's lifecycle.
func lifecycleRank(s wire.State) int {
	for i, known := range wire.States() {
		if s == known {
			return i
		}
	}
	return -1
}
