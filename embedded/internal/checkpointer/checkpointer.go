// Package checkpointer signs the heads of a running node's log, records changes of its keys, and
// serves inclusion and consistency proofs.
package checkpointer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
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
)

// Checkpointer maintains the log's Merkle tree, and signs log heads while this node is the leader
// (specification section 17). Set its exported fields, and then call [Checkpointer.Open].
type Checkpointer struct {
	Home         *home.Home
	Settings     home.Config
	Logger       *slog.Logger
	Incarnation  events.Incarnation
	Ledger       *leadership.Authority
	Log          *eventlog.Stream
	Projection   *projector.Projection
	WithheldKeys func() []string // public keys that are not in the backup's keyring yet
	// records an entry in the anchor file
	Mark      func(ctx context.Context, seq uint64, sha events.Digest) error
	JetStream jetstream.JetStream

	tree   *tree.Tree
	signer atomic.Pointer[heads.Signer] // if nil, offReason explains why; never changes once it is set
	// openSigner is nil if the tree could not be opened.
	openSigner func() (*heads.Signer, error)
	// isSignerWithheld is set if the signer was opened with a key that is not in the keyring yet.
	isSignerWithheld atomic.Bool
	stream           *heads.Stream
	wanted           chan struct{} // signaled when a caller is waiting for a head
	keysReloaded     chan struct{} // signaled by ReloadKeys

	mu          sync.Mutex
	offReason   string              // why heads are not being signed
	pendingKeys []events.KeyChanged // key changes that have not been recorded in the log yet
	signed      chan struct{}       // closed when the next head is signed
	lastSigned  time.Time           // when this incarnation last signed a head
}

// Open opens the Merkle tree and loads the signing key. If either step fails, the node keeps
// running but does not sign heads.
func (c *Checkpointer) Open(d *site.Directory, replicas int) {
	c.wanted, c.signed, c.stream = make(chan struct{}, 1), make(chan struct{}), heads.NewStream(c.JetStream, replicas)
	c.keysReloaded = make(chan struct{}, 1)
	var err error
	if c.tree, err = tree.Open(c.Home.TreeDir(), projector.Options{Logger: c.Logger}); err == nil {
		d.OnRelease(func(context.Context) error { return c.tree.Close() })
		c.openSigner = func() (*heads.Signer, error) { return openSigner(d) }
		var signer *heads.Signer
		signer, err = c.openSigner()
		c.signer.Store(signer)
	}
	if err != nil {
		c.recordError(err)
		c.Logger.Warn("this node cannot sign log heads", "reason", err)
	}
	c.ReloadKeys()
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

// Run adds new entries to the tree and signs heads when they are due, until ctx is canceled.
func (c *Checkpointer) Run(ctx context.Context) {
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
		applied = c.Projection.Applied()
		if !c.Update(ctx, wanted) {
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
func (c *Checkpointer) isHeadPending() bool {
	signer := c.Signer()
	if signer == nil || !c.Ledger.HasWriter() || c.Ledger.Distrusted() != "" {
		return false
	}
	return !signer.Own() || signer.Last().Size != c.tree.Size()
}

// Update grows the tree, and signs and publishes a head if one is due. It reports whether the
// update succeeded. Each distinct error is logged once.
func (c *Checkpointer) Update(ctx context.Context, wanted bool) bool {
	if c.tree == nil || c.Ledger.Distrusted() != "" {
		return true
	}
	err := c.growTree(ctx)
	// Only the node that most recently opened the ledger signs heads. This ensures that a former
	// leader never signs a head that is ahead of the new leader's.
	if err == nil && c.Ledger.IsLeader() && c.Projection.State().Head().Writer().Incarnation == c.Incarnation {
		if err = c.RecordKeyChanges(ctx); err == nil && c.Signer() != nil {
			err = c.signHead(ctx, wanted)
		}
	}
	if ctx.Err() != nil {
		return true
	}
	if errors.Is(err, heads.ErrContradicted) || errors.Is(err, eventlog.ErrUntrusted) {
		c.Ledger.Fail(err)
	}
	if c.recordError(err) {
		c.Logger.Warn("cannot update the log's signed heads", "error", err)
	}
	return err == nil
}

// growTree extends the Merkle tree up to the last entry that the projection has applied, and no
// further.
func (c *Checkpointer) growTree(ctx context.Context) error {
	head := c.Projection.State().Head()
	return c.tree.Follow(ctx, c.Log, head.Seq, head.SHA256)
}

// signHead signs and publishes a head for the current tree, if one is due.
func (c *Checkpointer) signHead(ctx context.Context, wanted bool) error {
	if c.isSignerWithheld.Load() {
		return errSignerWithheld
	}
	if key := c.Ledger.State().Head().HeadKey(); key != "" && key != c.Signer().Verifier().String() {
		return fmt.Errorf("the ledger's signing key was rotated; copy %s from the node where you rotated the key, and restart this node", c.Home.HeadKeyFile())
	}
	newest, err := c.stream.Newest(ctx)
	if err == nil {
		err = c.Signer().Adopt(newest)
	}
	if err != nil {
		return err
	}
	last := c.Signer().Last()
	if fresh := c.tree.Size() - last.Size; !c.Signer().Own() || fresh != 0 && (wanted || fresh < 0 || fresh >= c.Settings.CheckpointEvents || c.timeSinceLastHead() >= time.Duration(c.Settings.CheckpointEvery)) {
		if err := c.Sign(ctx); err != nil {
			return err
		}
	}
	last = c.Signer().Last()
	if now := c.tree.Size(); now < last.Size {
		return fmt.Errorf("the log contains only %d events, but an earlier signed head covers %d events", now, last.Size)
	}
	if last.Size == 0 || last.Note == newest {
		return nil
	}
	return c.stream.Publish(ctx, last.Note)
}

// Sign signs a head for the current tree. If the tree contradicts an earlier signed head, Sign
// rebuilds the tree once before concluding that the log is at fault.
func (c *Checkpointer) Sign(ctx context.Context) error {
	before := c.Signer().Last().Note
	seen := func(h checkpoint.Head) error {
		// Record key changes first, because the signing key may have just been rotated.
		if err := c.RecordKeyChanges(ctx); err != nil {
			return err
		}
		return c.Mark(ctx, h.Position.Seq, h.Entry)
	}
	err := c.Signer().Sign(c.tree, seen)
	if errors.Is(err, heads.ErrContradicted) {
		if err = c.tree.Renew(); err == nil {
			err = c.growTree(ctx)
		}
		if err == nil {
			err = c.Signer().Sign(c.tree, seen)
		}
	}
	if err != nil || c.Signer().Last().Note == before {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastSigned = time.Now()
	close(c.signed)
	c.signed = make(chan struct{})
	return nil
}

// SignFinalHead is called during shutdown to sign a head that covers the latest entries. It gives
// up after a timeout.
func (c *Checkpointer) SignFinalHead(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	c.Update(ctx, true)
}

func (c *Checkpointer) timeSinceLastHead() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.lastSigned)
}

// recordError stores err as the reason why heads are not being signed. It reports whether err
// differs from the previously stored error.
func (c *Checkpointer) recordError(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Signer() == nil && c.offReason != "" {
		return false // the first reason still holds
	}
	before := c.offReason
	c.offReason = ""
	if err != nil {
		c.offReason = err.Error()
	}
	return c.offReason != "" && c.offReason != before
}

// Signer returns the signer of heads, or nil if this node has none.
func (c *Checkpointer) Signer() *heads.Signer { return c.signer.Load() }

// nextHead returns a channel that is closed when the next head is signed.
func (c *Checkpointer) nextHead() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.signed
}

// CannotSignReason returns why this node cannot sign heads, or "" if it is able to sign them as the
// leader.
func (c *Checkpointer) CannotSignReason() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offReason
}

// Status returns the status of the signed heads. If this node is not signing, or has no head yet, it
// reports the latest head that another node has published.
func (c *Checkpointer) Status(ctx context.Context, writes bool) wire.Heads {
	s := wire.Heads{Reason: c.CannotSignReason()}
	if c.Signer() != nil {
		last := c.Signer().Last()
		s.Key, s.Size, s.Position, s.Time = c.Signer().Verifier().String(), last.Size, last.Position, last.Time
	}
	if s.Reason == "" && !writes {
		s.Reason = "this node is a standby, and only the leader signs heads"
	}
	s.Signing = s.Reason == ""
	if s.Signing && s.Size > 0 {
		return s
	}
	if note, err := heads.Newest(ctx, c.JetStream); err == nil {
		if last, err := heads.Read(note); err == nil && last.Size > s.Size {
			s.Size, s.Position, s.Time = last.Size, last.Position, last.Time
		}
	}
	return s
}
