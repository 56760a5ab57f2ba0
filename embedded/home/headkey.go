package home

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
)

// HeadKeyFile is where the key lies that signs the heads of the log. Every node that
// is to sign them has a copy of the one file.
func (h *Home) HeadKeyFile() string { return filepath.Join(h.KeysDir(), "heads.key") }

// HeadKey reads the key that signs the heads; [os.ErrNotExist] if there is none here.
func (h *Home) HeadKey() (*checkpoint.Key, error) {
	text, err := ReadText(h.HeadKeyFile())
	if err != nil {
		return nil, fmt.Errorf("key of the heads: %w", err)
	}
	defer clear(text)
	key, err := checkpoint.ParseKey(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", h.HeadKeyFile(), err)
	}
	if key.Verifier.Ledger != h.LedgerID() {
		return nil, fmt.Errorf("%s: it is another ledger's", h.HeadKeyFile())
	}
	return key, nil
}

// MakeHeadKey makes the key, once: a ledger has one.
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
	return atomicfile.Write(h.HeadKeyFile(), []byte(secret+"\n"), secretMode)
}

// RenewHeadKey makes another key, and puts the present one aside: it may have signed a part of
// the history that is missing here, and one key never signs two histories. It returns the
// public key; empty if there was none, since one is made when it is first needed.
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
	aside := h.HeadKeyFile() + ".until-" + at.Time().UTC().Format("20060102T150405Z")
	if err == nil {
		err = atomicfile.Write(aside, former, secretMode)
	}
	if err != nil {
		return "", fmt.Errorf("key of the heads: %w", err)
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
		err = h.noteChange(events.KeyChanged{Key: events.KeyOfHeads, Former: before.Verifier.String(), PublicKey: key.Verifier.String()})
	}
	if err != nil {
		return "", err
	}
	return key.Verifier.String(), atomicfile.Write(h.HeadKeyFile(), []byte(secret+"\n"), secretMode)
}

// FormerHeadKey undoes [Home.RenewHeadKey], as long as nothing was signed with the new key.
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
	aside, err := filepath.Glob(h.HeadKeyFile() + ".until-*") // in the order of time
	if err == nil && len(aside) > 0 {
		err = os.Rename(aside[len(aside)-1], h.HeadKeyFile())
	}
	if err != nil {
		return fmt.Errorf("key of the heads: %w", err)
	}
	return atomicfile.Sync(h.KeysDir())
}

// Joined says that the ledger was made elsewhere, and this is a further node of it.
func (h *Home) Joined() bool { return h.identity.Joined }
