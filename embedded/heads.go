package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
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
	// growEvery is how often the tree takes in what is new: no reply waits for it, and the
	// log still has the entries decoded.
	growEvery = 100 * time.Millisecond
	// headPause is between two heads that somebody waits for: each costs the log's
	// disk some fsyncs.
	headPause = 50 * time.Millisecond
	// headTrouble is how long tree and heads are left alone after they could not go on.
	headTrouble = time.Second
	// lastHeadWithin bounds the last head of a node that stops.
	lastHeadWithin = 3 * time.Second
)

// checkpoints keeps the tree of the log, and signs heads of it while the node writes
// (SPEC 17).
type checkpoints struct {
	home        *home.Home
	config      home.Config
	logger      *slog.Logger
	incarnation events.Incarnation
	ledger      *leadership.Authority
	log         *eventlog.Stream
	projection  *projector.Projection
	mark        func(ctx context.Context, seq uint64, sha events.Digest) error // writes the anchor
	js          jetstream.JetStream

	tree   *tree.Tree
	signer *heads.Signer // if nil, off has the reason
	stream *heads.Stream
	wanted chan struct{} // a caller is waiting for a head

	mu     sync.Mutex
	off    string              // why no heads are signed
	keys   []events.KeyChanged // changes that the log has not recorded yet
	signed chan struct{}       // closed at the next head
	at     time.Time           // when this incarnation last signed a head
}

// open opens the tree and the signing key. A failure disables only the signing of heads.
func (c *checkpoints) open(d *directory, replicas int) {
	c.wanted, c.signed, c.stream = make(chan struct{}, 1), make(chan struct{}), heads.NewStream(c.js, replicas)
	var err error
	if c.tree, err = tree.Open(c.home.TreeDir(), projector.Options{Logger: c.logger}); err == nil {
		d.onRelease(func(context.Context) error { return c.tree.Close() })
		c.signer, err = openSigner(d)
	}
	if err != nil {
		c.trouble(err)
		c.logger.Warn("no heads of the log are signed here", "reason", err)
	}
	c.renewKeys()
}

// openSigner has the ledger's key, which the node that init made makes at its first start.
func openSigner(n *directory) (*heads.Signer, error) {
	dir := n.opts.anchorDir(n.home)
	if err := forgetHead(n, dir); err != nil {
		return nil, err
	}
	key, err := n.home.HeadKey()
	if errors.Is(err, os.ErrNotExist) {
		switch last, lost := anchor.LoadHead(vfs.Default, dir); {
		case n.home.Joined():
			return nil, fmt.Errorf("the key is missing: copy %s from the node that init made", n.home.HeadKeyFile())
		case last != "" || lost != nil:
			return nil, fmt.Errorf("the key is missing, and heads were signed with it: restore %s from a backup", n.home.HeadKeyFile())
		}
		if err = n.home.MakeHeadKey(); err == nil {
			key, err = n.home.HeadKey()
		}
	}
	if err != nil {
		return nil, err
	}
	return heads.NewSigner(key, vfs.Default, dir)
}

// forgetHead drops the last head of the former key if the ledger has a new one: that head may be
// about the part of the history that is missing. Until the log names the new key, each start does this.
func forgetHead(n *directory, dir string) error {
	_, is, _, err := n.home.Place(n.config)
	if err != nil || is.Confirmed == nil || is.Confirmed.HeadKey == "" {
		return err
	}
	return anchor.ForgetHead(vfs.Default, dir)
}

// keepHeads takes what is new into the tree, and signs when it is time.
func (c *checkpoints) keepHeads(ctx context.Context) {
	tick := time.NewTicker(growEvery)
	defer tick.Stop()
	for {
		wanted := false
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-c.wanted:
			wanted = true
		}
		if !c.tendHeads(ctx, wanted) {
			wait.For(ctx, headTrouble)
		}
		if wanted { // who comes meanwhile is served by one more
			wait.For(ctx, headPause)
		}
	}
}

// tendHeads grows the tree, signs and publishes. It says a trouble once, and reports whether
// there is none.
func (c *checkpoints) tendHeads(ctx context.Context, wanted bool) bool {
	if c.tree == nil || c.ledger.Distrusted() != "" {
		return true
	}
	err := c.growTree(ctx)
	// Only the node that opened the ledger last signs, so that no head of a former leader is beyond
	// those of the next one.
	if err == nil && c.ledger.IsLeader() && c.projection.State().Head().Writer().Incarnation == c.incarnation {
		if err = c.tellKeys(ctx); err == nil && c.signer != nil {
			err = c.signHead(ctx, wanted)
		}
	}
	if ctx.Err() != nil {
		return true
	}
	if errors.Is(err, heads.ErrContradicted) || errors.Is(err, eventlog.ErrUntrusted) {
		c.ledger.Distrust(err.Error())
	}
	if c.trouble(err) {
		c.logger.Warn("the heads of the log are late", "error", err)
	}
	return err == nil
}

// growTree brings the tree to where the projection is, and no further.
func (c *checkpoints) growTree(ctx context.Context) error {
	head := c.projection.State().Head()
	return c.tree.Follow(ctx, c.log, head.Seq, head.SHA256)
}

// signHead signs and publishes the end of the tree, if it is time.
func (c *checkpoints) signHead(ctx context.Context, wanted bool) error {
	if key := c.ledger.State().Head().HeadKey(); key != "" && key != c.signer.Verifier().String() {
		return fmt.Errorf("the ledger has another key by now: copy %s from the node where it was changed, and start this one again", c.home.HeadKeyFile())
	}
	newest, err := c.stream.Newest(ctx)
	if err == nil {
		err = c.signer.Adopt(newest)
	}
	if err != nil {
		return err
	}
	last := c.signer.Last()
	if fresh := c.tree.Size() - last.Size; !c.signer.Own() || fresh != 0 && (wanted || fresh < 0 || fresh >= c.config.CheckpointEvents || c.since() >= time.Duration(c.config.CheckpointEvery)) {
		if err := c.sign(ctx); err != nil {
			return err
		}
	}
	last = c.signer.Last()
	if now := c.tree.Size(); now < last.Size {
		return fmt.Errorf("the log ends with event %d, and a head of %d was signed", now, last.Size)
	}
	if last.Size == 0 || last.Note == newest {
		return nil
	}
	return c.stream.Publish(ctx, last.Note)
}

// sign signs the end of the tree. A tree that contradicts what was signed is made again
// before the log is blamed.
func (c *checkpoints) sign(ctx context.Context) error {
	before := c.signer.Last().Note
	seen := func(h checkpoint.Head) error {
		if err := c.tellKeys(ctx); err != nil { // the key that is about to sign may have come a moment ago
			return err
		}
		return c.mark(ctx, h.Position.Seq, h.Entry)
	}
	err := c.signer.Sign(c.tree, seen)
	if errors.Is(err, heads.ErrContradicted) {
		if err = c.tree.Renew(); err == nil {
			err = c.growTree(ctx)
		}
		if err == nil {
			err = c.signer.Sign(c.tree, seen)
		}
	}
	if err != nil || c.signer.Last().Note == before {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = time.Now()
	close(c.signed)
	c.signed = make(chan struct{})
	return nil
}

// lastHead signs what a stopping node has written, if that is soon done.
func (c *checkpoints) lastHead(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastHeadWithin)
	defer cancel()
	c.tendHeads(ctx, true)
}

func (c *checkpoints) since() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.at)
}

// trouble keeps why no heads are signed; it reports whether that is new, and bad.
func (c *checkpoints) trouble(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.signer == nil && c.off != "" {
		return false // for good
	}
	before := c.off
	c.off = ""
	if err != nil {
		c.off = err.Error()
	}
	return c.off != "" && c.off != before
}

// next is closed at the next head.
func (c *checkpoints) next() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.signed
}

// reason is why no heads are signed here; empty if they are, or will be once this node leads.
func (c *checkpoints) reason() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.off
}

// status says how the heads stand. Where this node signs none, the last one is another's.
func (c *checkpoints) status(ctx context.Context, writes bool) wire.Heads {
	s := wire.Heads{Reason: c.reason()}
	if c.signer != nil {
		last := c.signer.Last()
		s.Key, s.Size, s.Position, s.Time = c.signer.Verifier().String(), last.Size, last.Position, last.Time
	}
	if s.Reason == "" && !writes {
		s.Reason = "this node is a standby: the leader signs"
	}
	if s.Signing = s.Reason == ""; s.Signing {
		return s
	}
	if note, err := heads.Newest(ctx, c.js); err == nil {
		if last, err := heads.Read(note); err == nil && last.Size > s.Size {
			s.Size, s.Position, s.Time = last.Size, last.Position, last.Time
		}
	}
	return s
}

// headOver waits for a head that covers a position, and the opening of the ledger by
// who writes: an older one may be behind what another node has shown.
func (c *checkpoints) headOver(ctx context.Context, at events.Position, timeoutMS int64) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, wire.WaitFor(timeoutMS))
	defer cancel()
	for {
		next := c.next()
		if last := c.signer.Last(); last.Size > 0 && c.signer.Own() && !last.Position.Less(at) && last.Time >= c.ledger.State().Head().Writer().Since {
			return nil
		}
		if c.ledger.Distrusted() != "" {
			return wire.NewError(wire.LedgerUntrusted, "no signed head covers it, and none will: "+c.ledger.Distrusted())
		}
		select {
		case c.wanted <- struct{}{}:
		default:
		}
		select {
		case <-next:
		case <-ctx.Done():
			return wire.NewError(wire.WaitTimeout, "no signed head covers it yet; ask again")
		}
	}
}

// proveInclusion proves that the events of an effect are in the log.
func (c *checkpoints) proveInclusion(q *projector.Queries) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		request, refusal := wire.Decode[wire.InclusionRequest](r.Body)
		if refusal != nil {
			return nil, refusal
		}
		p, refusal := q.Included(ctx, aggregate.Caller{Tenant: r.Tenant, Principal: r.Principal}, request)
		if refusal == nil {
			refusal = c.signs()
		}
		if refusal == nil {
			refusal = c.headOver(ctx, p.Events[len(p.Events)-1].Position, request.TimeoutMS)
		}
		if refusal != nil {
			return nil, refusal
		}
		p.Successors = c.successors(c.signer.Last().Note)
		err := c.signer.Prove(c.tree, p)
		if err == nil && !slices.Equal(p.Successors, c.successors(p.Head)) {
			return nil, wire.NewError(wire.LedgerUnavailable, "the key of the ledger has just been changed; ask again")
		}
		return p, c.unproven(err)
	}
}

// proveConsistency proves that the log only grew since an earlier head.
func (c *checkpoints) proveConsistency(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	user, known := c.projection.State().User(events.ActorOf(r.Tenant, r.Principal))
	if !known || user.Role != events.RoleOperator && user.Role != events.RoleAuditor {
		return nil, wire.NewError(wire.Forbidden, "an operator or auditor compares heads")
	}
	request, refusal := wire.Decode[wire.ConsistencyRequest](r.Body)
	if refusal == nil {
		refusal = c.signs()
	}
	if refusal == nil {
		refusal = c.headOver(ctx, events.Position{}, 0)
	}
	if refusal != nil {
		return nil, refusal
	}
	proof, err := c.signer.Continue(c.tree, request.Size)
	if errors.Is(err, tree.ErrAbsent) {
		// The caller remembers a longer log than this one: the last head is the whole answer.
		proof, err = &wire.Consistency{Head: c.signer.Last().Note, Size: request.Size, Hashes: []string{}}, nil
	}
	if proof != nil {
		proof.Successors = c.successors(proof.Head)
	}
	return proof, c.unproven(err)
}

// signs refuses where there is no key: without a signed head nothing is proven.
func (c *checkpoints) signs() *wire.Error {
	if c.signer == nil {
		return wire.NewError(wire.Unsupported, "this node signs no heads: "+c.reason())
	}
	return nil
}

func (c *checkpoints) unproven(err error) *wire.Error {
	if err == nil {
		return nil
	}
	c.logger.Warn("a proof cannot be made", "error", err)
	return wire.NewError(wire.LedgerUnavailable, "the tree of the log is being made again; ask again")
}
