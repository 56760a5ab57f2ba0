package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// verbKeyring is the last token of the subject on which the nodes offer their keys, encrypted with
	// the root key.
	verbKeyring wire.NodeVerb = "keyring"
	// peerKeysTimeout is how long a node waits for the next such offer.
	peerKeysTimeout = time.Second
	// firstKeysEntry names the metadata of the log's stream in which [Bootstrap] stores the encrypted
	// first keys of a ledger, so that they do not depend on the node that created it.
	firstKeysEntry = "effectd-first-keys"
)

// keySources reads a ledger's keys from wherever another node has put them.
type keySources struct {
	opts   Options
	ledger events.LedgerID
	backup string
	js     jetstream.JetStream // nil if the server is embedded
	self   events.Incarnation
}

// find calls `use` with each keyring that it can decrypt, until that returns true. If none does, it
// returns the reasons why any source failed.
func (s keySources) find(ctx context.Context, use func(*keyring.Keyring) bool) (found bool, err error) {
	var errs []error
	offer := func(source string, ring *keyring.Keyring, err error) bool {
		if err == nil && ring.LedgerID != s.ledger {
			err = fmt.Errorf("the keyring belongs to ledger %s", ring.LedgerID)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", source, err))
		}
		return err == nil && use(ring)
	}
	root := s.opts.RootKeys
	open := func(source string, sealed []byte, err error) bool {
		var ring *keyring.Keyring
		if err == nil {
			ring, _, err = keyring.Open(sealed, root.Current, root.Previous)
		}
		return offer(source, ring, err)
	}
	ctx, cancel := context.WithTimeout(ctx, keyringTimeout)
	defer cancel()
	if s.js != nil {
		if sealed, _ := readFirstKeys(ctx, s.js); sealed != "" { // the other sources do not need the stream
			if ring, _, err := openFirstKeys(s.opts, sealed); (err == nil || root.Current != "") && offer("the log's stream", ring, err) {
				return true, nil
			}
		}
	}
	if root.Current == "" {
		return false, nil
	}
	if s.js != nil && s.askPeers(ctx, func(sealed []byte) bool { return open("another node", sealed, nil) }) {
		return true, nil
	}
	if s.backup != "" {
		var sealed []byte
		store, err := backupstore.Open(s.backup)
		if err == nil {
			sealed, err = store.Keyring(ctx)
		}
		if open(s.backup, sealed, err) {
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

func (s keySources) askPeers(ctx context.Context, use func(sealed []byte) bool) bool {
	return requestMany(ctx, s.js.Conn(), wire.NodeSubject(s.ledger, verbKeyring), string(s.self), peerKeysTimeout, use) == nil
}

// requestMany publishes a request, and passes each reply to `use` until that returns true. Otherwise
// it returns [context.DeadlineExceeded] or [nats.ErrNoResponders] once no more replies arrive.
func requestMany(ctx context.Context, conn *nats.Conn, subject, body string, timeout time.Duration, use func([]byte) bool) error {
	sub, err := conn.SubscribeSync(conn.NewInbox())
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only if the connection is closed
	for err = conn.PublishRequest(subject, sub.Subject, []byte(body)); err == nil; {
		within, cancel := context.WithTimeout(ctx, timeout)
		var msg *nats.Msg
		msg, err = sub.NextMsgWithContext(within)
		if cancel(); err == nil && use(msg.Data) {
			break
		}
	}
	return err
}

// readFirstKeys returns "" if the log's stream has no first keys.
func readFirstKeys(ctx context.Context, js jetstream.JetStream) (string, error) {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return "", err
	}
	return stream.CachedInfo().Config.Metadata[firstKeysEntry], nil
}

func removeFirstKeys(ctx context.Context, js jetstream.JetStream) error {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return err
	}
	cfg := stream.CachedInfo().Config
	cfg.Metadata = maps.Clone(cfg.Metadata)
	delete(cfg.Metadata, firstKeysEntry)
	return discardResult(js.UpdateStream(ctx, cfg))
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

func sealFirstKeys(o Options, ring *keyring.Keyring) (string, error) {
	seed, err := readLedgerSeed(o)
	if err != nil {
		return "", err
	}
	sealed, err := ring.Seal(cmp.Or(o.RootKeys.Current, seed))
	return string(sealed), err
}

// openFirstKeys also reports whether the keys are encrypted with the current root key.
func openFirstKeys(o Options, sealed string) (ring *keyring.Keyring, byRootKey bool, err error) {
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
