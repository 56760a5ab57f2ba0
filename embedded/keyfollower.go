package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	keysProblem = "keys"
	// keyPollInterval is how often a node looks for a key change while its state is changing.
	keyPollInterval = 50 * time.Millisecond
)

// A keyFollower compares a node's keys with the keys that the ledger uses. It fetches the missing
// keys if it can, and otherwise reports them (invariant M16).
//
// A node needs the newest `heads` and `payloads` keys that the log announces, and the key that the
// payload stream records. It checks this at its start, after each key change and every 10 s. With a
// root key, it asks the running nodes and then the backup for their encrypted keyrings. A standby
// that lacks a key waits up to three times failover_timeout for another standby to take over.
type keyFollower struct {
	dir      *site.Directory
	js       jetstream.JetStream
	sources  site.KeySources
	problems *monitor.Problems
	state    func() *aggregate.State

	// These fields belong to the goroutine that starts the node, and then to followKeys.
	payloadKey                    string // as the payload stream last reported it
	lacksHeadKey, lacksPayloadKey bool
	failure                       error // why the last fetch failed

	lacksAny  atomic.Bool
	isBlocked atomic.Bool // the node cannot do all of a leader's work
}

func (n *Node) newKeyFollower() *keyFollower {
	d := n.dir
	f := &keyFollower{dir: d, js: n.js, problems: &n.monitor.Problems, state: func() *aggregate.State { return n.store.projection.State() },
		sources: site.KeySources{Options: d.Options, Ledger: d.Home.LedgerID(), Backup: cmp.Or(d.Config.Backup, d.Config.WithheldBackup()), Self: n.self.Incarnation}}
	if n.connections.IsShared() {
		f.sources.JS = n.js
	}
	return f
}

func (f *keyFollower) inUse() keyring.InUse {
	return keyring.InUse{Changes: f.state().Head().Keys, Payloads: f.payloadKey}
}

// fetch installs the keys that the node lacks.
func (f *keyFollower) fetch(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, trust.StreamsTimeout)
	defer cancel()
	if public, err := sealed.PublicKey(limited, f.js); err == nil {
		f.payloadKey = public
	}
	h, u := f.dir.Home, f.inUse()
	lacksHeadKey, lacksPayloadKey := u.LacksHeadKey(h), u.LacksPayloadKey(h)
	if !lacksHeadKey && !lacksPayloadKey {
		return
	}
	f.lacksHeadKey, f.lacksPayloadKey = f.lacksHeadKey || lacksHeadKey, f.lacksPayloadKey || lacksPayloadKey
	var unwritten error
	found, err := f.sources.Find(ctx, func(ring *keyring.Keyring) bool {
		unwritten = ring.Install(h, u, site.Now().Wall)
		return !u.LacksHeadKey(h) && !u.LacksPayloadKey(h)
	})
	f.failure = errors.Join(unwritten, err)
	if found {
		f.dir.Options.Logger.Info("fetched the ledger's current keys")
	}
}

// report raises or clears the problem of missing keys. It first calls the given functions if a key
// has arrived, which may also have been copied by hand.
func (f *keyFollower) report(useHeadKey, usePayloadKey func()) {
	h, u := f.dir.Home, f.inUse()
	lacksHeadKey, lacksPayloadKey := u.LacksHeadKey(h), u.LacksPayloadKey(h)
	if f.lacksHeadKey && !lacksHeadKey {
		useHeadKey()
	}
	if f.lacksPayloadKey && !lacksPayloadKey {
		usePayloadKey()
	}
	f.lacksHeadKey, f.lacksPayloadKey = lacksHeadKey, lacksPayloadKey
	var files, effects []string
	isBlocked := false
	if lacksPayloadKey {
		files, effects, isBlocked = append(files, h.PayloadKeyFile()), append(effects, "handle all protected payloads and kept responses"), site.NeedsPayloadKey(f.state())
	}
	if lacksHeadKey {
		files, effects = append(files, h.HeadKeyFile()), append(effects, "sign heads")
		// The key that confirms a gap has no statement. Making the other nodes unready at that point
		// would prolong the outage.
		logged := u.Logged(events.KeyOfHeads)
		isBlocked = isBlocked || slices.ContainsFunc(u.Changes, func(c events.KeyChanged) bool { return c.PublicKey == logged && c.Statement != "" })
	}
	f.isBlocked.Store(isBlocked)
	if f.lacksAny.Store(len(files) > 0); len(files) == 0 {
		f.problems.Clear(keysProblem)
		return
	}
	remedy := "set EFFECTD_ROOT_KEY on every node and restart them, or copy the current keys from another node"
	if f.dir.Options.RootKeys.Current != "" {
		remedy = "neither the backup nor another node with the same root key has supplied the keys, so check the root key, or copy the keys"
		if f.failure != nil {
			remedy += " (" + strings.ReplaceAll(f.failure.Error(), "\n", "; ") + ")"
		}
	}
	f.problems.Raise(monitor.Problem{Check: keysProblem, Warning: !isBlocked, Unready: isBlocked,
		Message: fmt.Sprintf("the ledger's current key is missing from %s, so this node cannot %s; %s", strings.Join(files, " and "), strings.Join(effects, ", or "), remedy)})
}

// followKeys checks the node's keys after each key change in the log, and periodically, until ctx is
// canceled.
func (n *Node) followKeys(ctx context.Context) {
	f := n.keys
	changes, checked := -1, time.Now()
	isUpToDate := func() bool {
		interval := streamCheckInterval
		if f.lacksAny.Load() {
			interval = site.HealthInterval
		}
		return len(f.state().Head().Keys) == changes && time.Since(checked) < interval
	}
	for wait.For(ctx, keyPollInterval) {
		if isUpToDate() {
			wait.WhileIdle(ctx, n.store.projection.Applied, isUpToDate)
			continue
		}
		logged := len(f.state().Head().Keys)
		f.fetch(ctx)
		f.report(n.checkpoints.ReloadKeys, n.payloads.Renew)
		changes, checked = logged, time.Now()
	}
}

// serveKeys offers this node's keys to the other nodes, if it has a root key. The subscription lasts
// until the connection is closed.
func (n *Node) serveKeys() error {
	d := n.dir
	if d.Options.RootKeys.Current == "" {
		return nil
	}
	_, err := n.connections.Ledger.Subscribe(wire.NodeSubject(d.Home.LedgerID(), site.VerbKeyring), func(msg *nats.Msg) {
		if !strings.HasPrefix(msg.Reply, wire.InboxPrefix) || string(msg.Data) == string(n.self.Incarnation) {
			return
		}
		own, _ := keyring.Collect(d.Home, d.Options.NKeyFile) // the keys that can be read are still useful
		own.Keys = slices.DeleteFunc(own.Keys, func(k keyring.Key) bool { return k.Kind == events.KeyOfLedger })
		if text, err := own.Seal(d.Options.RootKeys.Current); err == nil {
			_ = msg.Respond(text) // the other node repeats its request
		}
	})
	if err != nil {
		return fmt.Errorf("subscribe to requests for the keyring: %w", err)
	}
	return nil
}

// takeOverToRotate makes a standby the leader if a key has been rotated in its directory, because
// only the leader logs a key change, which the other nodes then follow.
func (n *Node) takeOverToRotate(ctx context.Context) {
	head := n.ledger.State().Head()
	if n.ledger.HasWriter() || n.dir.Options.RootKeys.Current == "" || head.Format < 2 || n.keys.isBlocked.Load() {
		return
	}
	changes, _ := n.dir.Home.KeyChanges() // reloadKeys reports an unreadable file
	if !slices.ContainsFunc(changes, func(c events.KeyChanged) bool {
		return (c.Key == events.KeyOfPayloads || c.Statement != "") && !slices.Contains(head.Keys, c)
	}) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*site.KeyringTimeout)
	defer cancel()
	if err := n.TakeOver(ctx); err != nil {
		n.logger.Warn("cannot become the leader to record a new key", "error", err)
	}
}

// retireFirstKeys removes the first keys from the log's stream once the backup has them, or if the
// current root key does not protect them.
func (n *Node) retireFirstKeys(ctx context.Context) {
	for ; ctx.Err() == nil; wait.For(ctx, streamCheckInterval) {
		text, err := site.ReadFirstKeys(ctx, n.js)
		if err != nil {
			continue
		}
		if text == "" {
			return
		}
		_, byRootKey, err := site.OpenFirstKeys(n.dir.Options, text)
		if n.keys.lacksAny.Load() || (err != nil || byRootKey) && len(*n.keyring.stored.Load()) == 0 {
			continue
		}
		if site.RemoveFirstKeys(ctx, n.js) == nil {
			return
		}
	}
}
