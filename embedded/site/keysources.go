package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// VerbKeyring is the last token of the subject on which the nodes offer their keys, encrypted with
	// the root key.
	VerbKeyring wire.NodeVerb = "keyring"
	// peerKeysTimeout is how long a node waits for the next such offer.
	peerKeysTimeout = time.Second
	// FirstKeysEntry names the metadata of the log's stream in which [Bootstrap] stores the encrypted
	// first keys of a ledger, so that they do not depend on the node that created it.
	FirstKeysEntry = "effectd-first-keys"
)

// KeySources reads a ledger's keys from wherever another node has put them.
type KeySources struct {
	Options Options
	Ledger  events.LedgerID
	Backup  string
	JS      jetstream.JetStream // nil if the server is embedded
	Self    events.Incarnation
}

// Find calls `use` with each keyring that it can decrypt, until that returns true. If none does, it
// returns the reasons why any source failed.
func (s KeySources) Find(ctx context.Context, use func(*keyring.Keyring) bool) (found bool, err error) {
	var errs []error
	offer := func(source string, ring *keyring.Keyring, err error) bool {
		if err == nil && ring.LedgerID != s.Ledger {
			err = fmt.Errorf("the keyring belongs to ledger %s", ring.LedgerID)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", source, err))
		}
		return err == nil && use(ring)
	}
	root := s.Options.RootKeys
	open := func(source string, sealed []byte, err error) bool {
		var ring *keyring.Keyring
		if err == nil {
			ring, _, err = keyring.Open(sealed, root.Current, root.Previous)
		}
		return offer(source, ring, err)
	}
	ctx, cancel := context.WithTimeout(ctx, KeyringTimeout)
	defer cancel()
	if s.JS != nil {
		if sealed, _ := ReadFirstKeys(ctx, s.JS); sealed != "" { // the other sources do not need the stream
			if ring, _, err := OpenFirstKeys(s.Options, sealed); (err == nil || root.Current != "") && offer("the log's stream", ring, err) {
				return true, nil
			}
		}
	}
	if root.Current == "" {
		return false, nil
	}
	if s.JS != nil && s.askPeers(ctx, func(sealed []byte) bool { return open("another node", sealed, nil) }) {
		return true, nil
	}
	if s.Backup != "" {
		var sealed []byte
		store, err := backupstore.Open(s.Backup)
		if err == nil {
			sealed, err = store.Keyring(ctx)
		}
		if open(s.Backup, sealed, err) {
			return true, nil
		}
		if err == nil {
			copies, _ := store.KeyringCopies(ctx) // the node tries again
			for location, sealed := range copies {
				if open(location, sealed, nil) {
					return true, nil
				}
			}
		}
	}
	return false, errors.Join(errs...)
}

func (s KeySources) askPeers(ctx context.Context, use func(sealed []byte) bool) bool {
	return RequestMany(ctx, s.JS.Conn(), wire.NodeSubject(s.Ledger, VerbKeyring), string(s.Self), peerKeysTimeout, use) == nil
}

// ReadFirstKeys returns "" if the log's stream has no first keys.
func ReadFirstKeys(ctx context.Context, js jetstream.JetStream) (string, error) {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return "", err
	}
	return stream.CachedInfo().Config.Metadata[FirstKeysEntry], nil
}

func RemoveFirstKeys(ctx context.Context, js jetstream.JetStream) error {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return err
	}
	cfg := stream.CachedInfo().Config
	cfg.Metadata = maps.Clone(cfg.Metadata)
	delete(cfg.Metadata, FirstKeysEntry)
	return DiscardResult(js.UpdateStream(ctx, cfg))
}

// readLedgerSeed returns the only secret that nodes without a root key have in common.
func readLedgerSeed(o Options) (string, error) {
	keys, err := home.LoadServiceKeys(o.NKeyFile)
	if err != nil {
		return "", err
	}
	seed, err := keys[natsserver.Ledger].Seed()
	return string(seed), err
}

func SealFirstKeys(o Options, ring *keyring.Keyring) (string, error) {
	seed, err := readLedgerSeed(o)
	if err != nil {
		return "", err
	}
	sealed, err := ring.Seal(cmp.Or(o.RootKeys.Current, seed))
	return string(sealed), err
}

// OpenFirstKeys also reports whether the keys are encrypted with the current root key.
func OpenFirstKeys(o Options, sealed string) (ring *keyring.Keyring, byRootKey bool, err error) {
	seed, err := readLedgerSeed(o)
	if err != nil {
		return nil, false, err
	}
	if ring, _, err = keyring.Open([]byte(sealed), seed, o.RootKeys.Previous); errors.Is(err, keyring.ErrWrongKey) && o.RootKeys.Current != "" {
		ring, _, err = keyring.Open([]byte(sealed), o.RootKeys.Current, "")
		return ring, err == nil, err
	}
	return ring, false, err
}

// KeyringTimeout limits how long a start or a reload waits for the keyring.
const KeyringTimeout = 5 * time.Second

// NeedsPayloadKey reports whether an operation cannot do its work without the payload key.
func NeedsPayloadKey(s *aggregate.State) bool {
	return slices.ContainsFunc(s.Operations(), func(o *aggregate.Operation) bool {
		return !o.Retired && (o.Contract.Payload == operation.PayloadProtected || o.Contract.ReturnResponse)
	})
}
