package embedded_test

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
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
	"github.com/effectd/effectd/reconciler"
)

// A seam is a boundary between a node and something that survives its crash.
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

func (d crashPoint) String() string {
	when := "before"
	if d.after {
		when = "after"
	}
	return fmt.Sprintf("%s %s %d, %d%% of unsynced data kept", when, d.seam, d.n, d.unsynced)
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

	restored       bool // the log has lost entries
	historyMissing bool // the owner has confirmed that loss
}

func newSimulation(t testing.TB, seed uint64) *simulation {
	t.Helper()
	r := rehearsal.New()
	if d := r.Do(aggregate.RegisterOperation{Contract: retryingCharge()}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	w := &simulation{TB: t, random: mathrand.New(mathrand.NewPCG(seed, 1)), began: time.Now(),
		service: &simService{keys: map[string]events.IdempotencyKey{}, rejected: map[events.IdempotencyKey]int{}, done: map[events.IdempotencyKey]bool{}}}
	w.reset(r.Entries)
	return w
}

var retryingCharge = sync.OnceValue(rehearsal.RetryingCharge)

// restore replaces the log and the disk with a backup that contains only the given entries. The
// simulated service keeps its records. If `confirmed` is false, the ledger does not notice the
// restore, as happens when a whole machine is rolled back.
func (w *simulation) restore(entries []events.Stored, confirmed bool) {
	w.Helper()
	w.reset(entries)
	w.restored, w.historyMissing = true, confirmed
}

// reset replaces the log with the given entries, and the disk with one that contains only the
// matching anchor.
func (w *simulation) reset(entries []events.Stored) {
	t := w.TB
	t.Helper()
	w.log, w.disk = eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time()), vfs.NewCrashableMem()
	w.audit, w.audited, w.known = audit.New(), 0, map[events.EffectID]wire.State{}
	w.service.sends, w.service.accepted = map[attempt]int{}, map[attempt]bool{}
	for _, e := range entries {
		if err := w.log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	head := foldAndCheck(t, entries).Head()
	for _, dir := range []string{"anchor", "spool", "projection"} {
		if err := errors.Join(w.disk.MkdirAll(dir, 0o700), syncDir(w.disk, "")); err != nil {
			t.Fatal(err)
		}
	}
	if err := anchor.Create(w.disk, "anchor", anchor.Mark{LedgerID: head.LedgerID, Fingerprint: head.Fingerprint, Seq: head.Seq, SHA256: head.SHA256}); err != nil {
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

// An attempt identifies one effect of a step, as the service sees it.
type attempt struct {
	key    events.IdempotencyKey
	number int // 0 for the first
}

func attemptOf(b *events.Binding) attempt {
	if b.Retry == nil {
		return attempt{key: b.IdempotencyKey}
	}
	return attempt{b.IdempotencyKey, b.Retry.Number}
}

// simService is the simulated service. It rate-limits the first two requests for an account that
// starts with "busy". Each such account belongs to one step.
type simService struct {
	mu       sync.Mutex
	sends    map[attempt]int                  // since the last restore
	accepted map[attempt]bool                 // since the last restore
	keys     map[string]events.IdempotencyKey // by busy account
	rejected map[events.IdempotencyKey]int
	done     map[events.IdempotencyKey]bool
	replays  int      // requests with an already charged key
	rekeyed  []string // busy accounts that were sent with a second key
}

// charge handles one request and reports whether it was accepted.
func (o *simService) charge(key events.IdempotencyKey, b *events.Binding) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sends[attemptOf(b)]++
	if strings.HasPrefix(b.Resource, "account/busy") {
		if first, known := o.keys[b.Resource]; known && first != key {
			o.rekeyed = append(o.rekeyed, b.Resource)
		}
		o.keys[b.Resource] = key
		if o.rejected[key] < 2 {
			o.rejected[key]++
			return false
		}
	}
	o.replays += boolToInt(o.done[key])
	o.done[key], o.accepted[attemptOf(b)] = true, true
	return true
}

func (o *simService) hasAccepted(b *events.Binding) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.accepted[attemptOf(b)]
}

func (o *simService) has(key events.IdempotencyKey) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.done[key]
}

// A simNode is one incarnation of a node, assembled from its parts with every seam instrumented.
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
	parts      []*part
}

// A backgroundTask is a goroutine that a simNode has started.
type part struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func (l *simNode) spawn(work func(context.Context)) {
	ctx, end := context.WithCancel(context.Background())
	r := &part{cancel: end, done: make(chan struct{})}
	go func() { defer close(r.done); work(ctx) }()
	l.parts = append(l.parts, r)
}

// newNode creates an incarnation that starts from the state left by the previous one.
func (w *simulation) newNode(until crashPoint) *simNode {
	w.Helper()
	w.incarnations++
	l := &simNode{simulation: w, crashAt: until, disk: w.disk, counts: map[seam]*atomic.Int64{}, crashed: make(chan struct{}),
		self: events.Dispatcher{Node: rehearsal.Node, Incarnation: newIncarnation()}}
	for _, s := range []seam{seamAppend, seamSend, seamQuery, seamSpool, seamAnchor, seamProjection} {
		l.counts[s] = new(atomic.Int64)
	}
	return l
}

// crossSeam counts a call through a seam. It returns false if the node has crashed.
func (l *simNode) crossSeam(s seam, after bool) bool {
	n := l.counts[s].Load()
	if !after {
		n = l.counts[s].Add(1)
	}
	if l.crashAt.seam == s && l.crashAt.n == n && l.crashAt.after == after {
		l.crash()
	}
	return !l.hasCrashed()
}

// crash crashes the node. Unsynced data on the disk may be lost.
func (l *simNode) crash() {
	l.crashMu.Lock()
	defer l.crashMu.Unlock()
	if l.hasCrashed() {
		return
	}
	l.crashedDisk = l.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: l.crashAt.unsynced, RNG: mathrand.New(mathrand.NewPCG(l.random.Uint64(), 2))})
	close(l.crashed)
}

func (l *simNode) hasCrashed() bool {
	select {
	case <-l.crashed:
		return true
	default:
		return false
	}
}

var errCrashed = errors.New("the node has crashed")

// files returns the disk, instrumented as seam s. Writes after the crash are discarded.
func (l *simNode) files(s seam) vfs.FS {
	return errorfs.Wrap(l.disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			l.crossSeam(s, false)
		}
		return nil
	}))
}

// Append appends to the log, unless the node has crashed.
func (l *simNode) Append(ctx context.Context, e events.Stored) error {
	if !l.crossSeam(seamAppend, false) {
		return fmt.Errorf("%w: %w", eventlog.ErrClosed, errCrashed)
	}
	err := l.log.Append(ctx, e)
	if !l.crossSeam(seamAppend, true) {
		return fmt.Errorf("%w: %w", eventlog.ErrClosed, errCrashed)
	}
	return err
}

func (l *simNode) Read(ctx context.Context, from uint64, largest int) ([]events.Stored, error) {
	if l.hasCrashed() {
		return nil, errCrashed
	}
	return l.log.Read(ctx, from, largest)
}

func (l *simNode) Last(ctx context.Context) (uint64, error) { return l.log.Last(ctx) }

// Mark records an entry in the anchor.
func (l *simNode) Mark(ctx context.Context, seq uint64, sha events.Digest) error {
	head := l.ledger.State().Head()
	return l.anchor.Ensure(ctx, anchor.Mark{LedgerID: head.LedgerID, Fingerprint: head.Fingerprint, Seq: seq, SHA256: sha})
}

// Render implements [dispatcher.Adapter].
func (l *simNode) Render(s dispatcher.Send) (dispatcher.Shot, error) { return shot{l, s}, nil }

type shot struct {
	*simNode
	send dispatcher.Send
}

// Fire charges the account. It drops the response if the account's name contains "deaf".
func (s shot) Fire(context.Context, time.Time) aggregate.Result {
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
func (l *simNode) Ask(_ context.Context, call operation.Call, _ time.Time) (operation.Response, error) {
	if !l.crossSeam(seamQuery, false) {
		return operation.Response{}, errCrashed
	}
	_, key, _ := strings.Cut(call.URL, "key=")
	answer := operation.Response{Status: 404}
	if l.service.has(events.IdempotencyKey(key)) {
		answer.Status = 200
	}
	if !l.crossSeam(seamQuery, true) {
		return operation.Response{}, errCrashed
	}
	return answer, nil
}

// Again always fails, because the simulation never resubmits.
func (l *simNode) Again(context.Context, *aggregate.Effect, operation.Payload, *operation.Contract, func(string) (string, bool), time.Time) (operation.Response, error) {
	return operation.Response{}, errors.New("nothing is resubmitted here")
}

func noSecret(string) (string, bool) { return "", false }

// start takes over the ledger as a real node does. An error ends this incarnation.
func (l *simNode) start(ctx context.Context) (err error) {
	if l.projection, err = l.openProjection(); err != nil {
		return err
	}
	if l.anchor, err = anchor.Open(l.files(seamAnchor), "anchor"); err != nil {
		return err
	}
	last, _ := l.log.Last(ctx)
	if mark := l.anchor.Load(); mark.Seq > last {
		l.Fatalf("incarnation %d: the anchor has seen entry %d, but the log ends at %d", l.incarnations, mark.Seq, last)
	}
	if err := l.projection.CatchUp(ctx, l.log, nil); err != nil {
		return err
	}
	read := func() ledger.Reading {
		at := time.Since(l.began)
		return ledger.Reading{Wall: rehearsal.Start.Add(time.Duration(l.incarnations)*time.Second + at), Mono: at}
	}
	l.ledger = ledger.New(ledger.Config{Writer: l.self.Incarnation, Read: read, Entropy: rand.Reader}, l, l.projection.State().Branch())
	l.spawn(func(ctx context.Context) { _ = l.ledger.Run(ctx) })
	limits, fingerprint := l.ledger.State().Head().Limits, l.ledger.State().Head().Fingerprint
	if err := l.do(ctx, events.SystemActor, aggregate.OpenLedger{LedgerID: rehearsal.LedgerID, Writer: l.self.Incarnation, Node: rehearsal.Node,
		Program: "mortal", Limits: limits, Fingerprint: fingerprint}); err != nil {
		return err
	}
	l.spawn(func(ctx context.Context) { _ = l.projection.Run(ctx, l.log) })
	if l.historyMissing {
		if err := l.recordGap(ctx); err != nil {
			return err
		}
	}
	return l.startDispatcher(ctx)
}

// recordGap records that history is missing and marks open effects as unknown, as a node does after
// `ledger confirm-place`.
func (l *simNode) recordGap(ctx context.Context) (err error) {
	if head := l.ledger.State().Head(); head.Gap == nil {
		err = l.do(ctx, events.SystemActor, aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored"},
			HistoryMissing: true, Since: head.Time})
	}
	for err == nil && len(l.ledger.State().Astray(1)) > 0 {
		err = l.do(ctx, events.SystemActor, aggregate.LoseTrack{Limit: 8})
	}
	return err
}

// openProjection opens the projection, resetting it if a rebuild is needed.
func (l *simNode) openProjection() (*projector.Projection, error) {
	opts := projector.Options{FS: l.files(seamProjection), Now: func() events.Instant { return rehearsal.Start }}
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
func (l *simNode) startDispatcher(ctx context.Context) error {
	sp, err := spool.Open(l.files(seamSpool), "spool", 1<<20)
	if err != nil {
		return err
	}
	d := dispatcher.New(dispatcher.Config{Self: l.self, Now: time.Now, Entropy: rand.Reader, Retry: time.Millisecond, Secret: noSecret,
		Adapters: map[string]dispatcher.Adapter{operation.KindHTTP: l}}, l.ledger, l, sp)
	if err := d.Replay(ctx); err != nil {
		return err
	}
	for _, id := range l.ledger.State().Orphans() {
		if err := l.do(ctx, events.SystemActor, aggregate.Orphaned{EffectID: id}); err != nil {
			return err
		}
	}
	deliveries, err := l.log.Deliveries(ctx, "dispatch", 1)
	if err != nil {
		return err
	}
	l.spawn(func(ctx context.Context) {
		defer deliveries.Stop()
		_ = d.Run(ctx, deliveries)
	})
	l.reconcile = reconciler.New(reconciler.Config{Self: l.self, Now: time.Now, Secret: noSecret, Asker: l}, l.ledger, l)
	return nil
}

// do submits a command, and returns a refusal as an error.
func (l *simNode) do(ctx context.Context, who events.Actor, c aggregate.Command) error {
	_, err := l.decide(ctx, who, c)
	return err
}

func (l *simNode) decide(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	o, err := l.ledger.Do(ctx, who, c)
	if err == nil && o.Refusal != nil {
		err = o.Refusal
	}
	return o, err
}

// stop shuts down the incarnation, whether or not it crashed, and leaves the durable state to its
// successor.
func (l *simNode) stop() {
	l.Helper()
	for i := len(l.parts) - 1; i >= 0; i-- { // dispatcher, projection, writer
		l.parts[i].cancel()
		<-l.parts[i].done
	}
	if l.projection != nil {
		_ = l.projection.Close()
	}
	if l.anchor != nil {
		_ = l.anchor.Close()
	}
	if l.hasCrashed() {
		l.simulation.disk = l.crashedDisk
	}
	l.checkInvariants()
}

// checkInvariants checks that the log passes the audit, that nothing was sent twice, and that no
// step was sent with two keys.
func (w *simulation) checkInvariants() {
	w.Helper()
	for {
		entries, err := w.log.Read(w.Context(), w.audited+1, 0)
		if err != nil {
			w.Fatal(err)
		}
		if len(entries) == 0 {
			break
		}
		for _, e := range entries {
			w.audit.Entry(e)
			w.audited = e.Seq
		}
	}
	if first := w.audit.Report().First; first != nil {
		w.Fatalf("incarnation %d: audit finding: %+v", w.incarnations, first)
	}
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	for a, n := range w.service.sends {
		if n > 1 {
			w.Fatalf("incarnation %d: %v was sent %d times", w.incarnations, a, n)
		}
	}
	if len(w.service.rekeyed) > 0 {
		w.Fatalf("incarnation %d: the steps for %v were sent with more than one key", w.incarnations, w.service.rekeyed)
	}
	if w.service.replays > 0 && !w.restored {
		w.Fatalf("incarnation %d: a step was sent again after the service had charged it", w.incarnations)
	}
}

// recordReply records the state that a user has seen.
func (w *simulation) recordReply(e *aggregate.Effect) { w.known[e.ID] = e.State }

// lifecycleRank returns the position of a state in an effect's lifecycle.
func lifecycleRank(s wire.State) int {
	for i, known := range wire.States() {
		if s == known {
			return i
		}
	}
	return -1
}
