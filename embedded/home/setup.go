package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// Prepare writes the keys and files of a ledger on an external server, so that the server can be
// configured before the ledger exists. The directory is left as an interrupted [Init] leaves it.
func Prepare(dir string, o InitOptions) (h *Home, err error) {
	prepared := errors.New("prepared")
	if _, err = Init(dir, o, func(begun *Home) error { h = begun; return prepared }); errors.Is(err, prepared) {
		return h, nil
	}
	return nil, err
}

// Inspect returns a directory that does not contain a ledger, so that its files can be read. The
// ledger ID is that of an unfinished init or restore, and is otherwise empty. Inspect returns
// [ErrExists] if the directory contains a ledger.
func Inspect(dir, configDir string) (*Home, error) {
	h := newHome(dir, configDir)
	if _, err := os.Lstat(h.identityFile()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	switch r, err := h.Restoration(); {
	case err != nil:
		return nil, err
	case r != nil && !r.Finished:
		h.identity.LedgerID = r.LedgerID
		return h, nil
	case exists(h.identityFile()):
		return nil, fmt.Errorf("%s: a ledger %w", dir, ErrExists)
	case exists(h.unfinishedInitFile()):
		return h, h.readIdentity(h.unfinishedInitFile())
	}
	return h, nil
}

// CheckVacant returns an error if a directory from [Inspect] has the remains of a ledger, other than
// those of an unfinished init or restore.
func (h *Home) CheckVacant() error {
	for _, path := range h.storePaths() {
		if exists(path) && h.LedgerID() == "" {
			return fmt.Errorf("%s has %s but no ledger.json; restore that file, or use another data directory", h.dir, filepath.Base(path))
		}
	}
	return nil
}

// LedgerOfKeys returns the ledger to which the signing key in the directory belongs, or "" if there
// is no such key.
func (h *Home) LedgerOfKeys() (events.LedgerID, error) {
	text, err := ReadText(h.HeadKeyFile())
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer clear(text)
	key, err := checkpoint.ParseKey(string(text))
	if err != nil {
		return "", fmt.Errorf("%s: %w", h.HeadKeyFile(), err)
	}
	return key.Verifier.Ledger, nil
}

// HasOwnConfigDir reports whether the configuration directory is not the data directory.
func (h *Home) HasOwnConfigDir() bool { return h.ConfigName() != "" }

// abandonRestore turns an unfinished restore into an unfinished init, because another node has
// restored the log. Such a directory has never served a request.
func (h *Home) abandonRestore(o InitOptions) error {
	r, err := h.Restoration()
	if err != nil || r == nil || r.Finished || r.LedgerID != o.Joins {
		return err
	}
	if err := h.generateIdentity(o); err != nil {
		return err
	}
	if err := h.writeIdentity(h.unfinishedInitFile()); err != nil {
		return err
	}
	for _, file := range []string{h.identityFile(), h.PlaceFile(), h.restorationFile()} {
		if err := removeFile(file); err != nil {
			return err
		}
	}
	return nil
}
