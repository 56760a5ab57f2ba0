// Package keys keeps the keys of a running node in step with its ledger and its backup. A [Keeper]
// stores new keys in the backup before they are used, and a [Follower] fetches the keys that another
// node has introduced. Package keyring has the stored format. The invariants that the comments cite
// are in embedded/invariants.go.
package keys

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

const keyringProblem = "keyring"

// A Keeper maintains the keyring in the node's backup. It withholds a new key from the node until
// the keyring contains it, so that a restore can read everything that was encrypted. Without a root
// key, it only records that the owner saves the keys. Set its exported fields, and then call [Keeper.Open].
type Keeper struct {
	Dir      *site.Directory
	Problems *monitor.Problems
	State    func() *aggregate.State
	// UseNewKeys makes the node load its keys again, because fewer of them may be withheld.
	UseNewKeys func()
	// MayWrite is false on a standby whose backup is in object storage.
	MayWrite func() bool

	warnOnce     sync.Once
	lacksKeyring atomic.Bool // the backup is known to have none, and this node writes none

	writing sync.Mutex
	stored  atomic.Pointer[[]string] // see [keyring.ReadStored]
	failure atomic.Pointer[error]    // why the last update failed, or nil
}

// Open reads which keys the keyring had when the node last ran.
func (k *Keeper) Open() {
	k.stored.Store(new(keyring.ReadStored(k.Dir.Home)))
	if !k.IsEnabled() {
		k.remember(nil)
	}
}

// IsEnabled reports whether the node maintains a keyring.
func (k *Keeper) IsEnabled() bool {
	return k.Dir.Options.RootKeys.Current != "" && k.Dir.Config.Backup != ""
}

// remember records the public keys that the keyring has, and reports whether they have changed.
func (k *Keeper) remember(public []string) (changed bool) {
	if slices.Equal(*k.stored.Swap(&public), public) {
		return false
	}
	if err := keyring.WriteStored(k.Dir.Home, public); err != nil {
		k.Dir.Options.Logger.Error("cannot record which keys the keyring has", "error", err)
	}
	return true
}

// Update brings the keyring up to date, and creates it if necessary. Only the backup calls it, once
// it has established that the location holds this ledger's backup.
func (k *Keeper) Update(ctx context.Context) {
	switch {
	case k.IsEnabled():
		k.report(ctx, k.save(ctx, true))
	case k.MayWrite():
		k.leaveKeysToOwner(ctx, true)
	}
}

// HasKeyring reports whether the backup has a keyring, is about to get one, or cannot be read.
func (k *Keeper) HasKeyring() bool { return !k.lacksKeyring.Load() }

// leaveKeysToOwner is the work of a node without a root key. It warns of a keyring, which becomes outdated.
func (k *Keeper) leaveKeysToOwner(ctx context.Context, mayRecord bool) {
	store, _, err := k.read(ctx)
	switch {
	case err == nil:
		const message = "the backup has a keyring, which this node cannot keep up to date; set EFFECTD_ROOT_KEY or EFFECTD_ROOT_KEY_FILE, and restart the node"
		k.lacksKeyring.Store(false)
		k.Problems.Raise(monitor.Problem{Check: keyringProblem, Warning: true, Message: message})
		k.warnOnce.Do(func() { k.Dir.Options.Logger.Warn(message) })
	case errors.Is(err, backupstore.ErrAbsent) && mayRecord: // the backup's own update reports other errors
		k.lacksKeyring.Store(true)
		isRecorded, err := store.OwnerSavesKeys(ctx)
		if err == nil && !isRecorded {
			err = store.RecordOwnerSavesKeys(ctx)
		}
		if err == nil {
			k.Problems.Clear(keyringProblem)
		} else if ctx.Err() == nil {
			k.Problems.Raise(monitor.Problem{Check: keyringProblem, Message: "cannot record in the backup that you save the keys, so verify --from fails: " + err.Error()})
		}
	}
}

// SaveNewKeys adds the node's keys to the keyring at a start, a takeover or a reload. It leaves the
// creation of a keyring to the backup, and waits for that if a key is withheld.
func (k *Keeper) SaveNewKeys(ctx context.Context, b *safeguard.Backup) {
	if b == nil {
		return
	}
	limited, cancel := context.WithTimeout(ctx, site.KeyringTimeout)
	defer cancel()
	if !k.IsEnabled() {
		k.leaveKeysToOwner(limited, false)
		return
	}
	if errors.Is(b.CheckIfEmpty(limited), eventlog.ErrUntrusted) {
		return
	}
	switch err := k.save(limited, false); {
	case !errors.Is(err, backupstore.ErrAbsent):
		k.report(ctx, err)
	case k.WithheldReason() == "":
		b.UpdateSoon()
	default:
		if err := b.Update(limited); err != nil && k.WithheldReason() != "" {
			k.report(ctx, err)
		}
	}
}

func (k *Keeper) read(ctx context.Context) (store backupstore.Store, stored []byte, err error) {
	if store, err = backupstore.Open(k.Dir.Config.Backup); err == nil {
		stored, err = store.Keyring(ctx)
	}
	return store, stored, err
}

// save merges the node's keys into the stored keyring. If `full` is set, it also stores the node's
// settings, and creates a missing keyring. It never replaces a keyring that it cannot decrypt. A
// node that may not write only reads the keyring.
func (k *Keeper) save(ctx context.Context, full bool) error {
	k.writing.Lock()
	defer k.writing.Unlock()
	h, root := k.Dir.Home, k.Dir.Options.RootKeys
	ring, changed := &keyring.Keyring{LedgerID: h.LedgerID()}, true
	store, text, err := k.read(ctx)
	mayWrite := k.MayWrite()
	switch {
	case errors.Is(err, backupstore.ErrAbsent) && !mayWrite:
		return nil
	case errors.Is(err, backupstore.ErrAbsent) && full:
	case err != nil:
		return err
	default:
		if ring, changed, err = keyring.Open(text, root.Current, root.Previous); err != nil {
			return fmt.Errorf("%w; set EFFECTD_ROOT_KEY_PREVIOUS if you changed the root key, or move keyring.json out of the backup to begin a new keyring", err)
		}
		if ring.LedgerID != h.LedgerID() {
			return fmt.Errorf("the keyring belongs to ledger %s", ring.LedgerID)
		}
	}
	if mayWrite {
		own, err := keyring.Collect(h, k.Dir.Options.NKeyFile)
		if err != nil {
			return err
		}
		changed = ring.Add(own) || changed
		if full && (ring.Settings == nil || h.HoldsSettings(k.Dir.Config)) {
			changed = k.addSettings(ring) || changed
		}
	}
	if changed && mayWrite {
		if err := writeKeyring(ctx, store, ring, root); err != nil {
			return err
		}
	}
	if k.remember(ring.PublicKeys()) {
		k.UseNewKeys()
	}
	return nil
}

func writeKeyring(ctx context.Context, store backupstore.Store, ring *keyring.Keyring, root home.RootKeys) error {
	copies, err := store.KeyringCopies(ctx)
	if err != nil {
		return err
	}
	merged := ring.AddCopies(copies, root.Current, root.Previous)
	text, err := ring.Seal(root.Current)
	if err != nil {
		return err
	}
	return store.WriteKeyring(ctx, text, merged)
}

// addSettings puts effectd.yaml and the launch into the keyring, and reports whether that changed the keyring. It
// skips an invalid file, with which a restored ledger could not start.
func (k *Keeper) addSettings(ring *keyring.Keyring) (changed bool) {
	text, err := os.ReadFile(k.Dir.Home.ConfigFile())
	s := &keyring.Settings{Text: text, Backup: home.AbsoluteLocation(k.Dir.Config.Backup), Launch: new(site.LaunchOf(k.Dir.Options, k.Dir.Home))}
	if err != nil || reflect.DeepEqual(ring.Settings, s) {
		return false
	}
	if _, err := k.Dir.Home.LoadConfig(); err != nil {
		return false
	}
	ring.Settings = s
	return true
}

func (k *Keeper) report(ctx context.Context, err error) {
	switch {
	case err == nil:
		k.failure.Store(nil)
		k.Problems.Clear(keyringProblem)
	case !errors.Is(ctx.Err(), context.Canceled):
		if k.failure.Swap(&err) == nil {
			k.Dir.Options.Logger.Error("cannot update the keyring", "backup", k.Dir.Config.Backup, "error", err)
		}
		k.Problems.Raise(monitor.Problem{Check: keyringProblem, Message: "the keyring in " + k.Dir.Config.Backup +
			" cannot be updated, so new keys are not used: " + err.Error()})
	}
}

// WithheldKeys returns the public keys that the node must not use yet, because the keyring lacks
// them. A key that the log announces is in use already, except for the signing key that replaces
// another after a gap, which the confirmation itself announces. The ledger's first keys are not
// withheld before there is a keyring, because the backup is empty until then.
func (k *Keeper) WithheldKeys() (public []string) {
	if !k.IsEnabled() {
		return nil
	}
	own, _ := keyring.Collect(k.Dir.Home, k.Dir.Options.NKeyFile) // an unreadable file is reported when the keyring is updated
	stored, logged := *k.stored.Load(), k.State().Head().Keys
	isNew := func(key string) bool {
		return !slices.Contains(stored, key) && !slices.ContainsFunc(logged, func(l events.KeyChanged) bool { return l.PublicKey == key })
	}
	for _, kind := range []events.LedgerKey{events.KeyOfHeads, events.KeyOfPayloads, events.KeyOfLedger} {
		keys := own.NewestFirst(kind)
		if len(keys) == 0 || slices.Contains(stored, keys[0].Public) {
			continue // a key that was replaced before it was stored has never been used
		}
		for _, c := range own.Changes {
			if c.Key == kind && (isNew(c.PublicKey) || kind == events.KeyOfHeads && c.Statement == "" && c.PublicKey == keys[0].Public) {
				public = append(public, c.PublicKey)
			}
		}
		if len(stored) > 0 && isNew(keys[0].Public) { // it may have been copied from another node
			public = append(public, keys[0].Public)
		}
	}
	return public
}

// WithheldReason explains why a new key is not in use, or returns "" if no key is withheld.
func (k *Keeper) WithheldReason() string {
	if len(k.WithheldKeys()) == 0 {
		return ""
	}
	reason := "the new key is not in the backup's keyring yet"
	if err := k.failure.Load(); err != nil {
		reason += ": " + (*err).Error()
	} else if !k.MayWrite() {
		reason += ", which only the leader writes"
	}
	return reason
}

// LoadPayloadKey loads the payload keys. A withheld key is moved to the end, where it only decrypts.
func (k *Keeper) LoadPayloadKey() (*sealed.Key, error) {
	// Read the keys before the list of changes, which a rotation writes first.
	text, err := k.Dir.Home.PayloadKey()
	if err != nil {
		return nil, err
	}
	defer clear(text)
	withheld := k.WithheldKeys()
	if len(withheld) == 0 {
		return sealed.ParseKey(text)
	}
	keys, err := keyring.ParsePayloadKeys(text)
	if err != nil {
		return nil, err
	}
	first := max(0, slices.IndexFunc(keys, func(key keyring.Key) bool { return !slices.Contains(withheld, key.Public) }))
	return sealed.ParseKey(keyring.FormatPayloadKeys(slices.Concat(keys[first:], keys[:first])))
}
