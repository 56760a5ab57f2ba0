package home

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
)

// HeadKeyFile returns the path of the key that signs the log's heads. Every node that signs heads
// needs a copy of the same file.
func (h *Home) HeadKeyFile() string { return h.keyPath("heads.key") }

// HeadKey reads the head signing key. It returns [os.ErrNotExist] if this directory has none.
func (h *Home) HeadKey() (*checkpoint.Key, error) {
	text, err := ReadText(h.HeadKeyFile())
	if err != nil {
		return nil, fmt.Errorf("read the key that signs log heads: %w", err)
	}
	defer clear(text)
	key, err := checkpoint.ParseKey(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.HeadKeyFile(), err)
	}
	if key.Verifier.Ledger != h.LedgerID() {
		return nil, fmt.Errorf("%s: the key belongs to a different ledger", h.HeadKeyFile())
	}
	return key, nil
}

// MakeHeadKey creates the head signing key unless it already exists.
func (h *Home) MakeHeadKey() error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	if exists(h.HeadKeyFile()) {
		return nil
	}
	secret, err := checkpoint.NewKey(rand.Reader, h.LedgerID())
	if err != nil {
		return err
	}
	return atomicfile.Write(h.WritableKeyFile(h.HeadKeyFile()), []byte(secret+"\n"), secretMode)
}

// RenewHeadKey archives the head signing key and creates a new one. This is necessary when the old
// key may have signed entries that are missing from this copy of the log, because a key must never
// sign two diverging histories.
//
// RenewHeadKey returns the new public key. If there is no key to renew, it returns "", and a key is
// created on first use.
func (h *Home) RenewHeadKey(at events.Instant) (string, error) {
	unlock, err := h.lockKeys()
	if err != nil {
		return "", err
	}
	defer unlock()
	former, err := os.ReadFile(h.HeadKeyFile())
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	defer clear(former)
	if err == nil {
		err = atomicfile.Write(h.unusedHeadKeyArchive(at.Time()), former, secretMode)
	}
	if err != nil {
		return "", fmt.Errorf("archive the key that signs log heads: %w", err)
	}
	secret, err := checkpoint.NewKey(rand.Reader, h.LedgerID())
	if err != nil {
		return "", err
	}
	key, err := checkpoint.ParseKey(secret)
	if err != nil {
		return "", err
	}
	before, err := h.HeadKey()
	if err == nil {
		err = h.recordKeyChange(events.KeyChanged{Key: events.KeyOfHeads, Former: before.Verifier.String(), PublicKey: key.Verifier.String()})
	}
	if err != nil {
		return "", err
	}
	return key.Verifier.String(), atomicfile.Write(h.WritableKeyFile(h.HeadKeyFile()), []byte(secret+"\n"), secretMode)
}

// unusedHeadKeyArchive returns the file for a key that is replaced at the given time. If another key was
// replaced in the same second, it names a later second, so that the files stay sorted.
func (h *Home) unusedHeadKeyArchive(at time.Time) string {
	for ; ; at = at.Add(time.Second) {
		file := h.WritableKeyFile(h.HeadKeyFile()) + ".until-" + at.UTC().Format("20060102T150405Z")
		if _, err := os.Lstat(file); err != nil {
			return file
		}
	}
}

// FormerHeadKey undoes [Home.RenewHeadKey] by restoring the previous head signing key. Call it only
// if the new key has not signed anything yet.
func (h *Home) FormerHeadKey(renewed string) error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	key, err := h.HeadKey()
	if errors.Is(err, os.ErrNotExist) || err == nil && key.Verifier.String() != renewed {
		return nil
	}
	if err != nil {
		return err
	}
	archives, err := filepath.Glob(h.HeadKeyFile() + ".until-*") // sorted by time
	if err == nil && len(archives) > 0 {
		err = os.Rename(archives[len(archives)-1], h.HeadKeyFile())
	}
	if err != nil {
		return fmt.Errorf("restore the key that signs log heads: %w", err)
	}
	return atomicfile.Sync(filepath.Dir(h.HeadKeyFile()))
}

// FormerHeadKeys returns the keys that [Home.RenewHeadKey] has archived, as far as they can be read.
func (h *Home) FormerHeadKeys() (keys []*checkpoint.Key) {
	files, _ := filepath.Glob(h.HeadKeyFile() + ".until-*")
	for _, file := range files {
		text, _ := ReadText(file)
		if key, err := checkpoint.ParseKey(string(text)); err == nil {
			keys = append(keys, key)
		}
		clear(text)
	}
	return keys
}

// Joined reports whether this node joined a ledger that was created elsewhere.
func (h *Home) Joined() bool { return h.identity.Joined }
