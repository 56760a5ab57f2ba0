package keyring

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// Collect returns a keyring with the keys that a data directory has, and no settings. The ledger
// key is read from ledgerKeyFile, or from the data directory if that is empty. Only these named
// files are read (invariant K2). After an error, the keyring has the keys that could be read.
func Collect(h *home.Home, ledgerKeyFile string) (k *Keyring, err error) {
	k = &Keyring{LedgerID: h.LedgerID()}
	if ledgerKeyFile == "" {
		if ledgerKeyFile, err = h.LedgerKeyFile(); err != nil {
			return k, err
		}
	}
	next := h.NextLedgerKeyFile(ledgerKeyFile)
	err = errors.Join(
		k.addFile(Key{Kind: events.KeyOfLedger}, ledgerKeyFile, func() (string, error) { return home.PublicKeyOf(ledgerKeyFile) }),
		k.addFile(Key{Kind: events.KeyOfLedger, IsNext: true}, next, func() (string, error) { return home.PublicKeyOf(next) }),
		k.addFile(Key{Kind: events.KeyOfHeads}, h.HeadKeyFile(), func() (string, error) {
			key, err := h.HeadKey()
			if err != nil {
				return "", err
			}
			return key.Verifier.String(), nil
		}),
		k.addPayloadKeys(h))
	changes, unreadable := h.KeyChanges()
	k.Changes = changes
	return k, errors.Join(err, unreadable)
}

// addFile adds the key in a file, if the file exists.
func (k *Keyring) addFile(key Key, file string, readPublic func() (string, error)) error {
	secret, err := home.ReadText(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	public, err := readPublic()
	if err != nil {
		return err
	}
	if again, err := home.ReadText(file); err != nil || !bytes.Equal(again, secret) {
		return errors.Join(err, fmt.Errorf("%s changed while it was read", file))
	}
	key.Public, key.Secret = public, string(secret)
	k.Keys = append(k.Keys, key)
	return nil
}

func (k *Keyring) addPayloadKeys(h *home.Home) error {
	text, err := h.PayloadKey()
	if _, missing := os.Lstat(h.PayloadKeyFile()); err != nil && errors.Is(missing, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	keys, err := ParsePayloadKeys(text)
	if err != nil {
		return fmt.Errorf("%s: %w", h.PayloadKeyFile(), err)
	}
	slices.Reverse(keys)
	k.Keys = append(k.Keys, keys...)
	return nil
}

// ParsePayloadKeys returns the keys in a payload key file, which lists the current key first.
func ParsePayloadKeys(text []byte) (keys []Key, err error) {
	for _, seed := range strings.Fields(string(text)) {
		pair, err := nkeys.FromCurveSeed([]byte(seed))
		if err != nil {
			return nil, err
		}
		public, err := pair.PublicKey()
		if err != nil {
			return nil, err
		}
		keys = append(keys, Key{Kind: events.KeyOfPayloads, Public: public, Secret: seed})
	}
	return keys, nil
}

// FormatPayloadKeys is the inverse of [ParsePayloadKeys].
func FormatPayloadKeys(keys []Key) (text []byte) {
	for _, key := range keys {
		text = append(append(text, key.Secret...), '\n')
	}
	return text
}

// Extract writes the keys and the settings to a data directory, and keeps any file that exists.
// The `logged` argument lists the key changes in the restored log.
func (k *Keyring) Extract(h *home.Home, logged []events.KeyChanged) error {
	// A signing key that the log does not know is replaced when the gap is confirmed. Without its
	// statement, the change is not recorded after that, and the former key still verifies manifests.
	changes := slices.Clone(k.Changes)
	for i := range changes {
		if !slices.Contains(logged, changes[i]) {
			changes[i].Statement = ""
		}
	}
	files := map[string][]byte{h.PayloadKeyFile(): FormatPayloadKeys(k.NewestFirst(events.KeyOfPayloads))}
	if len(changes) > 0 {
		text, err := json.Marshal(changes)
		if err != nil {
			return err
		}
		files[filepath.Join(h.KeysDir(), "changes.json")] = append(text, '\n')
	}
	ledgerKeyFile := filepath.Join(h.KeysDir(), "ledger.nk")
	for _, key := range k.Keys {
		// The servers may already have been configured for an unfinished rotation.
		if next := h.NextLedgerKeyFile(ledgerKeyFile); key.IsNext {
			files[next] = []byte(key.Secret)
		} else if key.Kind == events.KeyOfLedger {
			delete(files, next)
		}
	}
	for kind, file := range map[events.LedgerKey]string{events.KeyOfHeads: h.HeadKeyFile(), events.KeyOfLedger: ledgerKeyFile} {
		if keys := k.NewestFirst(kind); len(keys) > 0 {
			files[file] = []byte(keys[0].Secret)
		}
	}
	if k.Settings != nil {
		files[h.ConfigFile()] = k.Settings.Text
	}
	for file, text := range files {
		if _, err := os.Lstat(file); err == nil || len(text) == 0 {
			continue
		}
		if filepath.Dir(file) == filepath.Clean(h.KeysDir()) {
			file = h.WritableKeyFile(file)
		}
		if err := atomicfile.Write(file, text, 0o600); err != nil {
			return err
		}
	}
	return nil
}
