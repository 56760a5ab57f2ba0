package keys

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
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

const (
	keysProblem = "keys"
	// keyPollInterval is how often a node looks for a key change while its state is changing.
	keyPollInterval = 50 * time.Millisecond
)

// A Follower compares a node's keys with the keys that the ledger uses. It fetches the missing
// keys if it can, and otherwise reports them (invariant M16).
//
// A node needs the newest `heads` and `payloads` keys that the log announces, and the key that the
// payload stream records. It checks this at its start, after each key change and every 10 s. With a
// root key, it asks the running nodes and then the backup for their encrypted keyrings. A standby
// that lacks a key waits up to three times failover_timeout for another standby to take over.
type Follower struct {
	dir        *site.Directory
	js         jetstream.JetStream
	sources    site.KeySources
	problems   *monitor.Problems
	projection *projector.Projection

	// These fields belong to the goroutine that starts the node, and then to Run.
	payloadKey                    string // as the payload stream last reported it
	lacksHeadKey, lacksPayloadKey bool
	failure                       error // why the last fetch failed

	lacksAny  atomic.Bool
	isBlocked atomic.Bool
}

// NewFollower returns the follower of the node whose incarnation is self.
func NewFollower(d *site.Directory, conns *site.Connections, js jetstream.JetStream, self events.Incarnation, p *projector.Projection, problems *monitor.Problems) *Follower {
	f := &Follower{dir: d, js: js, problems: problems, projection: p,
		sources: site.KeySources{Options: d.Options, Ledger: d.Home.LedgerID(), Backup: cmp.Or(d.Config.Backup, d.Config.WithheldBackup()), Self: self}}
	if conns.IsShared() {
		f.sources.JS = js
	}
	return f
}

// LacksAny reports whether the node lacks one of the ledger's current keys.
func (f *Follower) LacksAny() bool { return f.lacksAny.Load() }

// IsBlocked reports whether the node lacks a key that a leader needs.
func (f *Follower) IsBlocked() bool { return f.isBlocked.Load() }

func (f *Follower) inUse() keyring.InUse {
	return keyring.InUse{Changes: f.projection.State().Head().Keys, Payloads: f.payloadKey}
}

// Fetch installs the keys that the node lacks.
func (f *Follower) Fetch(ctx context.Context) {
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

// Report raises or clears the problem of missing keys. It first calls the given functions if a key
// has arrived, which may also have been copied by hand.
func (f *Follower) Report(useHeadKey, usePayloadKey func()) {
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
		files, effects, isBlocked = append(files, h.PayloadKeyFile()), append(effects, "handle all protected payloads and kept responses"), site.NeedsPayloadKey(f.projection.State())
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

// Run checks the node's keys after each key change in the log, and periodically, until ctx is
// canceled. It passes the given functions to [Follower.Report].
func (f *Follower) Run(ctx context.Context, useHeadKey, usePayloadKey func()) {
	changes, checked := -1, time.Now()
	isUpToDate := func() bool {
		interval := store.CheckInterval
		if f.lacksAny.Load() {
			interval = site.HealthInterval
		}
		return len(f.projection.State().Head().Keys) == changes && time.Since(checked) < interval
	}
	for wait.For(ctx, keyPollInterval) {
		if isUpToDate() {
			wait.WhileIdle(ctx, f.projection.Applied, isUpToDate)
			continue
		}
		logged := len(f.projection.State().Head().Keys)
		f.Fetch(ctx)
		f.Report(useHeadKey, usePayloadKey)
		changes, checked = logged, time.Now()
	}
}

// Serve offers this node's keys to the other nodes, if it has a root key. The subscription lasts
// until the connection is closed.
func (f *Follower) Serve(conn *nats.Conn) error {
	d := f.dir
	if d.Options.RootKeys.Current == "" {
		return nil
	}
	_, err := conn.Subscribe(wire.NodeSubject(d.Home.LedgerID(), site.VerbKeyring), func(msg *nats.Msg) {
		if !strings.HasPrefix(msg.Reply, wire.InboxPrefix) || string(msg.Data) == string(f.sources.Self) {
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

// HasUnloggedRotation reports whether a key has been rotated in this node's directory, which the other
// nodes can fetch as soon as this node has logged the change.
func (f *Follower) HasUnloggedRotation(head aggregate.Head) bool {
	if f.dir.Options.RootKeys.Current == "" || f.IsBlocked() {
		return false
	}
	changes, _ := f.dir.Home.KeyChanges() // the reload of the keys reports an unreadable file
	return slices.ContainsFunc(changes, func(c events.KeyChanged) bool {
		return (c.Key == events.KeyOfPayloads || c.Statement != "") && !slices.Contains(head.Keys, c)
	})
}

// RetireFirstKeys removes the first keys from the log's stream once the backup has them, or if the
// current root key does not protect them.
func (f *Follower) RetireFirstKeys(ctx context.Context, k *Keeper) {
	for ; ctx.Err() == nil; wait.For(ctx, store.CheckInterval) {
		text, err := site.ReadFirstKeys(ctx, f.js)
		if err != nil {
			continue
		}
		if text == "" {
			return
		}
		_, byRootKey, err := site.OpenFirstKeys(f.dir.Options, text)
		if f.lacksAny.Load() || (err != nil || byRootKey) && len(*k.stored.Load()) == 0 {
			continue
		}
		if site.RemoveFirstKeys(ctx, f.js) == nil {
			return
		}
	}
}
