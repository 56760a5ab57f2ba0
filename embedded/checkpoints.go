package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/anchor"
	"github.com/effectd/effectd/projector/heads"
	"github.com/effectd/effectd/projector/tree"
)

const (
	// treeUpdateInterval is how often new entries are added to the Merkle tree. The tree is updated
	// in the background, so it does not delay replies. The interval is short enough that the new
	// entries are still in the log's cache of decoded entries.
	treeUpdateInterval = 100 * time.Millisecond
	// minHeadInterval is the minimum time between two heads that are signed on demand. The rate is
	// limited because each head costs several fsyncs on the disk that stores the log.
	minHeadInterval = 50 * time.Millisecond
	// headRetryDelay is the backoff after a failure to update the tree or to sign a head.
	headRetryDelay = time.Second
	// finalWriteTimeout limits how long a node spends signing its final head or writing its final
	// backup during shutdown.
	finalWriteTimeout = 3 * time.Second
)

// checkpointer maintains the log's Merkle tree, and signs log heads while this node is the leader
// (specification section 17).
type checkpointer struct {
	home        *home.Home
	config      home.Config
	logger      *slog.Logger
	incarnation events.Incarnation
	ledger      *leadership.Authority
	log         *eventlog.Stream
	projection  *projector.Projection
	keyring     *keyringKeeper
	// records an entry in the anchor file
	mark func(ctx context.Context, seq uint64, sha events.Digest) error
	js   jetstream.JetStream

	tree   *tree.Tree
	signer atomic.Pointer[heads.Signer] // if nil, offReason explains why; never changes once it is set
	// openSigner is nil if the tree could not be opened.
	openSigner func() (*heads.Signer, error)
	// isSignerWithheld is set if the signer was opened with a key that is not in the keyring yet.
	isSignerWithheld atomic.Bool
	stream           *heads.Stream
	wanted           chan struct{} // signaled when a caller is waiting for a head
	keysReloaded     chan struct{} // signaled by reloadKeys

	mu          sync.Mutex
	offReason   string              // why heads are not being signed
	pendingKeys []events.KeyChanged // key changes that have not been recorded in the log yet
	signed      chan struct{}       // closed when the next head is signed
	lastSigned  time.Time           // when this incarnation last signed a head
}

// open opens the Merkle tree and loads the signing key. If either step fails, the node keeps
// running but does not sign heads.
func (c *checkpointer) open(d *site.Directory, replicas int) {
	c.wanted, c.signed, c.stream = make(chan struct{}, 1), make(chan struct{}), heads.NewStream(c.js, replicas)
	c.keysReloaded = make(chan struct{}, 1)
	var err error
	if c.tree, err = tree.Open(c.home.TreeDir(), projector.Options{Logger: c.logger}); err == nil {
		d.OnRelease(func(context.Context) error { return c.tree.Close() })
		c.openSigner = func() (*heads.Signer, error) { return openSigner(d) }
		var signer *heads.Signer
		signer, err = c.openSigner()
		c.signer.Store(signer)
	}
	if err != nil {
		c.recordError(err)
		c.logger.Warn("this node cannot sign log heads", "reason", err)
	}
	c.reloadKeys()
}

// openSigner returns a signer that uses the ledger's head-signing key. The key is generated at the
// first startup of the node on which `effectd init` was run.
func openSigner(n *site.Directory) (*heads.Signer, error) {
	dir := site.AnchorDir(n.Options, n.Home)
	if err := deleteStaleHead(n, dir); err != nil {
		return nil, err
	}
	key, err := n.Home.HeadKey()
	if errors.Is(err, os.ErrNotExist) {
		switch last, lost := anchor.LoadHead(vfs.Default, dir); {
		case n.Home.Joined():
			return nil, fmt.Errorf("the signing key is missing; copy %s from the node where you ran effectd init, or give every node the root key", n.Home.HeadKeyFile())
		case last != "" || lost != nil:
			return nil, fmt.Errorf("the key that signed earlier heads is missing; restore %s from a backup", n.Home.HeadKeyFile())
		}
		if err = n.Home.MakeHeadKey(); err == nil {
			key, err = n.Home.HeadKey()
		}
	}
	if err != nil {
		return nil, err
	}
	return heads.NewSigner(key, vfs.Default, dir)
}

// deleteStaleHead deletes the last signed head if the ledger has been given a new signing key. That
// head was signed with the previous key, and may cover entries that have been lost. The deletion is
// repeated at every startup until the new key has been recorded in the log.
func deleteStaleHead(n *site.Directory, dir string) error {
	_, current, _, err := n.Home.Place(n.Config)
	if err != nil || current.Confirmed == nil || current.Confirmed.HeadKey == "" {
		return err
	}
	return anchor.ForgetHead(vfs.Default, dir)
}

// run adds new entries to the tree and signs heads when they are due, until ctx is canceled.
func (c *checkpointer) run(ctx context.Context) {
	// While the checkpointer is idle, `applied` is closed by the first entry that it has not seen.
	var applied <-chan struct{}
	for {
		delay, wanted := treeUpdateInterval, false
		if applied != nil {
			delay = wait.UntilTick(wait.IdleInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-applied:
			applied = nil
			continue
		case <-c.keysReloaded:
			applied = nil
			continue
		case <-time.After(delay):
		case <-c.wanted:
			wanted = true
		}
		applied = c.projection.Applied()
		if !c.update(ctx, wanted) {
			wait.For(ctx, headRetryDelay)
		}
		if c.isHeadPending() {
			applied = nil
		}
		if wanted { // callers that arrive during the pause share the next head
			wait.For(ctx, minHeadInterval)
		}
	}
}

// isHeadPending reports whether this node will sign a head even if no further entry is applied.
func (c *checkpointer) isHeadPending() bool {
	signer := c.signer.Load()
	if signer == nil || !c.ledger.HasWriter() || c.ledger.Distrusted() != "" {
		return false
	}
	return !signer.Own() || signer.Last().Size != c.tree.Size()
}

// update grows the tree, and signs and publishes a head if one is due. It reports whether the
// update succeeded. Each distinct error is logged once.
func (c *checkpointer) update(ctx context.Context, wanted bool) bool {
	if c.tree == nil || c.ledger.Distrusted() != "" {
		return true
	}
	err := c.growTree(ctx)
	// Only the node that most recently opened the ledger signs heads. This ensures that a former
	// leader never signs a head that is ahead of the new leader's.
	if err == nil && c.ledger.IsLeader() && c.projection.State().Head().Writer().Incarnation == c.incarnation {
		if err = c.recordKeyChanges(ctx); err == nil && c.signer.Load() != nil {
			err = c.signHead(ctx, wanted)
		}
	}
	if ctx.Err() != nil {
		return true
	}
	if errors.Is(err, heads.ErrContradicted) || errors.Is(err, eventlog.ErrUntrusted) {
		c.ledger.Fail(err)
	}
	if c.recordError(err) {
		c.logger.Warn("cannot update the log's signed heads", "error", err)
	}
	return err == nil
}

// growTree extends the Merkle tree up to the last entry that the projection has applied, and no
// further.
func (c *checkpointer) growTree(ctx context.Context) error {
	head := c.projection.State().Head()
	return c.tree.Follow(ctx, c.log, head.Seq, head.SHA256)
}

// signHead signs and publishes a head for the current tree, if one is due.
func (c *checkpointer) signHead(ctx context.Context, wanted bool) error {
	if c.isSignerWithheld.Load() {
		return errSignerWithheld
	}
	if key := c.ledger.State().Head().HeadKey(); key != "" && key != c.signer.Load().Verifier().String() {
		return fmt.Errorf("the ledger's signing key was rotated; copy %s from the node where you rotated the key, and restart this node", c.home.HeadKeyFile())
	}
	newest, err := c.stream.Newest(ctx)
	if err == nil {
		err = c.signer.Load().Adopt(newest)
	}
	if err != nil {
		return err
	}
	last := c.signer.Load().Last()
	if fresh := c.tree.Size() - last.Size; !c.signer.Load().Own() || fresh != 0 && (wanted || fresh < 0 || fresh >= c.config.CheckpointEvents || c.timeSinceLastHead() >= time.Duration(c.config.CheckpointEvery)) {
		if err := c.sign(ctx); err != nil {
			return err
		}
	}
	last = c.signer.Load().Last()
	if now := c.tree.Size(); now < last.Size {
		return fmt.Errorf("the log contains only %d events, but an earlier signed head covers %d events", now, last.Size)
	}
	if last.Size == 0 || last.Note == newest {
		return nil
	}
	return c.stream.Publish(ctx, last.Note)
}

// sign signs a head for the current tree. If the tree contradicts an earlier signed head, sign
// rebuilds the tree once before concluding that the log is at fault.
func (c *checkpointer) sign(ctx context.Context) error {
	before := c.signer.Load().Last().Note
	seen := func(h checkpoint.Head) error {
		// Record key changes first, because the signing key may have just been rotated.
		if err := c.recordKeyChanges(ctx); err != nil {
			return err
		}
		return c.mark(ctx, h.Position.Seq, h.Entry)
	}
	err := c.signer.Load().Sign(c.tree, seen)
	if errors.Is(err, heads.ErrContradicted) {
		if err = c.tree.Renew(); err == nil {
			err = c.growTree(ctx)
		}
		if err == nil {
			err = c.signer.Load().Sign(c.tree, seen)
		}
	}
	if err != nil || c.signer.Load().Last().Note == before {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastSigned = time.Now()
	close(c.signed)
	c.signed = make(chan struct{})
	return nil
}

// signFinalHead is called during shutdown to sign a head that covers the latest entries. It gives
// up after a timeout.
func (c *checkpointer) signFinalHead(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalWriteTimeout)
	defer cancel()
	c.update(ctx, true)
}

func (c *checkpointer) timeSinceLastHead() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.lastSigned)
}

// recordError stores err as the reason why heads are not being signed. It reports whether err
// differs from the previously stored error.
func (c *checkpointer) recordError(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.signer.Load() == nil && c.offReason != "" {
		return false // the first reason still holds
	}
	before := c.offReason
	c.offReason = ""
	if err != nil {
		c.offReason = err.Error()
	}
	return c.offReason != "" && c.offReason != before
}

// nextHead returns a channel that is closed when the next head is signed.
func (c *checkpointer) nextHead() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.signed
}

// cannotSignReason returns why this node cannot sign heads, or "" if it is able to sign them as the
// leader.
func (c *checkpointer) cannotSignReason() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offReason
}

// status returns the status of the signed heads. If this node is not signing, or has no head yet, it
// reports the latest head that another node has published.
func (c *checkpointer) status(ctx context.Context, writes bool) wire.Heads {
	s := wire.Heads{Reason: c.cannotSignReason()}
	if c.signer.Load() != nil {
		last := c.signer.Load().Last()
		s.Key, s.Size, s.Position, s.Time = c.signer.Load().Verifier().String(), last.Size, last.Position, last.Time
	}
	if s.Reason == "" && !writes {
		s.Reason = "this node is a standby, and only the leader signs heads"
	}
	if s.Signing = s.Reason == ""; s.Signing && s.Size > 0 {
		return s
	}
	if note, err := heads.Newest(ctx, c.js); err == nil {
		if last, err := heads.Read(note); err == nil && last.Size > s.Size {
			s.Size, s.Position, s.Time = last.Size, last.Position, last.Time
		}
	}
	return s
}

// awaitHead blocks until there is a signed head that covers the given position. The head must also
// cover the entry with which the current leader opened the ledger, because an earlier head could be
// older than one that another node has already served.
func (c *checkpointer) awaitHead(ctx context.Context, at events.Position, timeoutMS int64) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, wire.WaitFor(timeoutMS))
	defer cancel()
	for {
		next := c.nextHead()
		if last := c.signer.Load().Last(); last.Size > 0 && c.signer.Load().Own() && !last.Position.Less(at) && last.Time >= c.ledger.State().Head().Writer().Since {
			return nil
		}
		if c.ledger.Distrusted() != "" {
			return wire.NewError(wire.LedgerUntrusted, "no signed head covers this log position, and no more heads will be signed "+
				"because the ledger is not trusted: "+c.ledger.Distrusted())
		}
		select {
		case c.wanted <- struct{}{}:
		default:
		}
		select {
		case <-next:
		case <-ctx.Done():
			return wire.NewError(wire.WaitTimeout, "no signed head covers this position yet; retry the same request")
		}
	}
}

// newInclusionProofHandler returns a handler that serves proofs that an effect's events are
// included in the log.
func (c *checkpointer) newInclusionProofHandler(q *projector.Queries) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		request, refusal := wire.Decode[wire.InclusionRequest](r.Body)
		if refusal != nil {
			return nil, refusal
		}
		p, refusal := q.Included(ctx, aggregate.Caller{Tenant: r.Tenant, Principal: r.Principal}, request)
		if refusal == nil {
			refusal = c.requireSigner()
		}
		if refusal == nil && request.Head == "" {
			refusal = c.awaitHead(ctx, p.Events[len(p.Events)-1].Position, request.TimeoutMS)
		}
		if refusal != nil {
			return nil, refusal
		}
		head := cmp.Or(request.Head, c.signer.Load().Last().Note)
		p.Successors = c.collectRotationStatements(head)
		err := c.signer.Load().Prove(c.tree, p, head)
		switch isForeign := errors.Is(err, heads.ErrForeignHead); {
		case isForeign && request.Head != "":
			return nil, wire.FieldError(wire.InvalidRequest, "head", "is not signed by the ledger's current key; request the proof again without a head")
		case isForeign, err == nil && !slices.Equal(p.Successors, c.collectRotationStatements(head)):
			return nil, wire.NewError(wire.LedgerUnavailable, "the ledger's signing key was just rotated; retry the same request")
		}
		p.Events = p.Events[min(request.Offset, int64(len(p.Events))):]
		if request.Limit > 0 {
			p.Events = p.Events[:min(request.Limit, int64(len(p.Events)))]
		}
		return p, c.toProofRefusal(err)
	}
}

// proveConsistency serves a proof that the current log is an append-only extension of the log at an
// earlier signed head.
func (c *checkpointer) proveConsistency(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	user, known := c.projection.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known || user.Role != events.RoleOperator && user.Role != events.RoleAuditor {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can request a consistency proof")
	}
	request, refusal := wire.Decode[wire.ConsistencyRequest](r.Body)
	if refusal == nil {
		refusal = c.requireSigner()
	}
	if refusal == nil {
		refusal = c.awaitHead(ctx, events.Position{}, 0)
	}
	if refusal != nil {
		return nil, refusal
	}
	proof, err := c.signer.Load().Continue(c.tree, request.Size)
	if errors.Is(err, tree.ErrAbsent) {
		// The caller has seen a log that is longer than the latest head, so no consistency proof
		// exists. Reply with only the head.
		proof, err = &wire.Consistency{Head: c.signer.Load().Last().Note, Size: request.Size, Hashes: []string{}}, nil
	}
	if proof != nil {
		proof.Successors = c.collectRotationStatements(proof.Head)
	}
	return proof, c.toProofRefusal(err)
}

// requireSigner returns a refusal if this node has no signing key, because a proof needs a signed
// head.
func (c *checkpointer) requireSigner() *wire.Error {
	if c.signer.Load() == nil {
		return wire.NewError(wire.Unsupported, "this node cannot sign log heads: "+c.cannotSignReason())
	}
	return nil
}

func (c *checkpointer) toProofRefusal(err error) *wire.Error {
	if err == nil {
		return nil
	}
	c.logger.Warn("cannot build a proof", "error", err)
	return wire.NewError(wire.LedgerUnavailable, "the log's Merkle tree is being rebuilt; retry the same request")
}
