package home

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
)

// The changes of the ledger's own keys. One that is needed later is noted before the key takes the
// place of the former one: a crash leaves a note about a key that never was, which is dropped.

// changesFile has every change, in order; no seed.
func (h *Home) changesFile() string { return filepath.Join(h.KeysDir(), "changes.json") }

// KeyChanges are the changes of the ledger's own keys that were made here.
func (h *Home) KeyChanges() ([]events.KeyChanged, error) {
	text, err := os.ReadFile(h.changesFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	var all []events.KeyChanged
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.changesFile(), err)
	}
	present := map[events.LedgerKey]string{events.KeyOfPayloads: h.payloadKeyName()}
	if key, err := h.HeadKey(); err == nil {
		present[events.KeyOfHeads] = key.Verifier.String()
	}
	for i := len(all) - 1; i >= 0; i-- { // the last of each kind must have taken place
		if at, open := present[all[i].Key]; open && at != all[i].PublicKey {
			all = append(all[:i], all[i+1:]...)
			continue
		}
		delete(present, all[i].Key)
	}
	return all, nil
}

func (h *Home) noteChange(c events.KeyChanged) error {
	all, err := h.KeyChanges()
	if err != nil {
		return err
	}
	text, err := json.Marshal(append(all, c))
	if err != nil {
		return err
	}
	return atomicfile.Write(h.changesFile(), append(text, '\n'), fileMode)
}

// HeadKeys are the public keys that heads of this ledger were signed with, the present one last.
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

// RotateHeads makes another key for the heads, which the former one vouches for.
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
		err = h.noteChange(c)
	}
	if err != nil {
		return c, err
	}
	return c, atomicfile.Write(h.HeadKeyFile(), []byte(secret+"\n"), secretMode)
}

// RotatePayloads makes another key for protected payloads. The former one stays behind it in the
// file, for what it has sealed.
func (h *Home) RotatePayloads() (c events.KeyChanged, err error) {
	unlock, err := h.lockKeys()
	if err != nil {
		return c, err
	}
	defer unlock()
	before, err := ReadText(h.PayloadKeyFile())
	if err != nil {
		return c, fmt.Errorf("key of the payloads: %w", err)
	}
	defer clear(before)
	key, err := nkeys.CreateCurveKeys()
	if err != nil {
		return c, err
	}
	defer key.Wipe() // also what Seed returns
	seed, err := key.Seed()
	if err != nil {
		return c, err
	}
	c = events.KeyChanged{Key: events.KeyOfPayloads, Former: h.payloadKeyName()}
	if c.PublicKey, err = key.PublicKey(); err == nil {
		err = h.noteChange(c)
	}
	if err != nil {
		return c, err
	}
	return c, writeSeed(h.PayloadKeyFile(), bytes.Join([][]byte{seed, bytes.TrimSpace(before)}, []byte("\n")))
}

func (h *Home) payloadKeyName() string {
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

// fingerprints begins the line of a ledger key that has taken the place of another: the
// fingerprints of secrets that the log has go on as they were.
const fingerprints = "# fingerprints "

// NextLedgerKeyFile is where the key of effectd itself lies that NATS servers let in beside the
// present one, until [Home.FinishLedgerKey].
func (h *Home) NextLedgerKeyFile(file string) string { return file + nextSuffix }

// RotateLedgerKey makes another key for effectd itself beside the one in a file.
func (h *Home) RotateLedgerKey(file string) error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	if exists(h.NextLedgerKeyFile(file)) {
		return nil // it was made before, and a server may know it
	}
	kept, err := h.CredentialKey(file)
	if err != nil {
		return err
	}
	defer clear(kept)
	seed, _, err := newSeed()
	if err != nil {
		return err
	}
	defer clear(seed)
	return writeSeed(h.NextLedgerKeyFile(file), append(append(seed, '\n'), fingerprints+base64.StdEncoding.EncodeToString(kept)...))
}

// FinishLedgerKey puts the next key in the place of the present one.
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
	return c, h.noteChange(c)
}

// keptFingerprints is the key for fingerprints that a file names beside its seed; nil if none.
func keptFingerprints(file string) ([]byte, error) {
	text, err := ReadText(file)
	if err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	defer clear(text)
	for line := range strings.Lines(string(text)) {
		if kept, found := strings.CutPrefix(strings.TrimSpace(line), fingerprints); found {
			return base64.StdEncoding.DecodeString(kept)
		}
	}
	return nil, nil
}
