package home

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
)

// This file implements rotation of the ledger's own keys. When a rotation needs a change record,
// the record is written before the key is replaced. A crash between the two steps leaves a record
// for a key that was never installed, which KeyChanges ignores.

// keyChangesFile returns the path of the file that lists the key changes in order. The file does
// not contain any private keys.
func (h *Home) keyChangesFile() string { return h.keyPath("changes.json") }

// KeyChanges returns the changes to the ledger's own keys that have been made in this data
// directory.
func (h *Home) KeyChanges() ([]events.KeyChanged, error) {
	var all []events.KeyChanged
	if found, err := readJSON(h.keyChangesFile(), &all); !found {
		return nil, err
	}
	present := map[events.LedgerKey]string{events.KeyOfPayloads: h.payloadPublicKey()}
	if key, err := h.HeadKey(); err == nil {
		present[events.KeyOfHeads] = key.Verifier.String()
	}
	for i := len(all) - 1; i >= 0; i-- { // drop trailing changes that never took effect
		if at, open := present[all[i].Key]; open && at != all[i].PublicKey {
			all = append(all[:i], all[i+1:]...)
			continue
		}
		delete(present, all[i].Key)
	}
	return all, nil
}

func (h *Home) recordKeyChange(c events.KeyChanged) error {
	all, err := h.KeyChanges()
	if err != nil {
		return err
	}
	return h.writeKeyChanges(append(all, c))
}

func (h *Home) writeKeyChanges(all []events.KeyChanged) error {
	return writeJSON(h.WritableKeyFile(h.keyChangesFile()), all, fileMode)
}

// HeadKeys returns every public key that has signed this ledger's heads, with the current key last.
func (h *Home) HeadKeys() (keys []checkpoint.Verifier, err error) {
	changes, err := h.KeyChanges()
	if err != nil {
		return nil, err
	}
	for _, c := range changes {
		if former, err := checkpoint.ParseVerifier(c.Former); err == nil && c.Key == events.KeyOfHeads {
			keys = append(keys, former)
		}
	}
	key, err := h.HeadKey()
	if err != nil {
		return nil, err
	}
	return append(keys, key.Verifier), nil
}

// RotateHeads creates a new head signing key and endorses it with the previous key.
func (h *Home) RotateHeads() (c events.KeyChanged, err error) {
	unlock, err := h.lockKeys()
	if err != nil {
		return c, err
	}
	defer unlock()
	former, err := h.HeadKey()
	if err != nil {
		return c, err
	}
	secret, err := checkpoint.NewKey(rand.Reader, h.LedgerID())
	if err != nil {
		return c, err
	}
	next, err := checkpoint.ParseKey(secret)
	if err != nil {
		return c, err
	}
	c = events.KeyChanged{Key: events.KeyOfHeads, Former: former.Verifier.String(), PublicKey: next.Verifier.String()}
	if c.Statement, err = former.Succeed(next.Verifier); err == nil {
		err = h.recordKeyChange(c)
	}
	if err != nil {
		return c, err
	}
	return c, atomicfile.Write(h.WritableKeyFile(h.HeadKeyFile()), []byte(secret+"\n"), secretMode)
}

// RotatePayloads creates a new key for protected payloads. The previous keys stay in the file,
// after the new key, so that existing payloads can still be decrypted.
func (h *Home) RotatePayloads() (c events.KeyChanged, err error) {
	unlock, err := h.lockKeys()
	if err != nil {
		return c, err
	}
	defer unlock()
	before, err := ReadText(h.PayloadKeyFile())
	if err != nil {
		return c, fmt.Errorf("read payload key: %w", err)
	}
	defer clear(before)
	seed, public, err := newSeed(nkeys.CreateCurveKeys)
	if err != nil {
		return c, err
	}
	defer clear(seed)
	c = events.KeyChanged{Key: events.KeyOfPayloads, Former: h.payloadPublicKey(), PublicKey: public}
	if err := h.recordKeyChange(c); err != nil {
		return c, err
	}
	return c, writeSeed(h.WritableKeyFile(h.PayloadKeyFile()), bytes.Join([][]byte{seed, bytes.TrimSpace(before)}, []byte("\n")))
}

func (h *Home) payloadPublicKey() string {
	text, err := h.PayloadKey()
	if err != nil {
		return ""
	}
	defer clear(text)
	seed, _, _ := bytes.Cut(text, []byte("\n"))
	key, err := nkeys.FromCurveSeed(bytes.TrimSpace(seed))
	if err != nil {
		return ""
	}
	defer key.Wipe()
	name, _ := key.PublicKey()
	return name
}

// fingerprintPrefix is the prefix of the line that stores the original fingerprint key in a rotated
// ledger key file. That key is preserved across rotations so that the fingerprints of secrets in
// the log remain valid.
const fingerprintPrefix = "# fingerprints "

// NextLedgerKeyFile returns the path of the key that will replace the ledger key in the given file.
// NATS servers accept both keys until [Home.FinishLedgerKey] is called.
func (h *Home) NextLedgerKeyFile(file string) string { return file + nextSuffix }

// RotateLedgerKey starts a rotation of the ledger key. It generates the replacement key and stores
// it next to the given key file.
func (h *Home) RotateLedgerKey(file string) error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	if exists(h.NextLedgerKeyFile(file)) {
		// A replacement key already exists. Keep it, because a NATS server may already be
		// configured with it.
		return nil
	}
	kept, err := h.CredentialKey(file)
	if err != nil {
		return err
	}
	defer clear(kept)
	seed, _, err := newSeed(nkeys.CreateUser)
	if err != nil {
		return err
	}
	defer clear(seed)
	return writeSeed(h.NextLedgerKeyFile(file), append(append(seed, '\n'), fingerprintPrefix+base64.StdEncoding.EncodeToString(kept)...))
}

// FinishLedgerKey completes a rotation by replacing the current ledger key with the key that
// [Home.RotateLedgerKey] created.
func (h *Home) FinishLedgerKey(file string) (c events.KeyChanged, err error) {
	unlock, err := h.lockKeys()
	if err != nil {
		return c, err
	}
	defer unlock()
	c = events.KeyChanged{Key: events.KeyOfLedger}
	if c.Former, err = PublicKeyOf(file); err == nil {
		c.PublicKey, err = PublicKeyOf(h.NextLedgerKeyFile(file))
	}
	if err == nil {
		err = os.Rename(h.NextLedgerKeyFile(file), file)
	}
	if err == nil {
		err = atomicfile.Sync(filepath.Dir(file))
	}
	if err != nil {
		return c, err
	}
	return c, h.recordKeyChange(c)
}

// readFingerprintKey returns the fingerprint key stored in a seed file, or nil if there is none.
func readFingerprintKey(file string) ([]byte, error) {
	text, err := ReadText(file)
	if err != nil {
		return nil, fmt.Errorf("read key: %w", err)
	}
	defer clear(text)
	for line := range strings.Lines(string(text)) {
		if kept, found := strings.CutPrefix(strings.TrimSpace(line), fingerprintPrefix); found {
			return base64.StdEncoding.DecodeString(kept)
		}
	}
	return nil, nil
}
