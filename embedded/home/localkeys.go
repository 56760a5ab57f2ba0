package home

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// localKeysDir returns the directory for the keys that effectd creates while keys/ is read-only, as
// it is when a secret is mounted there. A file in it takes precedence over its namesake in keys/.
func (h *Home) localKeysDir() string { return filepath.Join(h.dir, "local-keys") }

// keyPath returns the path from which the key file with the given name is read.
func (h *Home) keyPath(name string) string {
	if local := filepath.Join(h.localKeysDir(), name); exists(local) {
		return local
	}
	return filepath.Join(h.KeysDir(), name)
}

// WritableKeyFile returns the path to which a new version of a key file must be written.
func (h *Home) WritableKeyFile(file string) string {
	name := filepath.Base(file)
	if isReadOnly(h.KeysDir()) && makeDir(h.localKeysDir()) == nil {
		return filepath.Join(h.localKeysDir(), name)
	}
	return h.keyPath(name)
}

// MetricsTokenFile returns the path of the token for /metrics and /findings. A token in keys/ takes
// precedence over one that was generated while keys/ was read-only, so that the owner can add it later.
func (h *Home) MetricsTokenFile() string {
	const name = "metrics.token"
	if file := filepath.Join(h.KeysDir(), name); exists(file) || !isReadOnly(h.KeysDir()) {
		return file
	}
	return filepath.Join(h.dir, name)
}

// SeedFiles returns the paths of the nkey seeds in the data directory.
func (h *Home) SeedFiles() (files []string) {
	for _, dir := range []string{h.KeysDir(), h.localKeysDir()} {
		entries, _ := os.ReadDir(dir) // either directory may be missing
		for _, e := range entries {
			if filepath.Ext(e.Name()) == keySuffix && !strings.HasPrefix(e.Name(), ".") { // macOS adds ._NAME
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
	}
	return files
}

func isReadOnly(dir string) bool { return exists(dir) && unix.Access(dir, unix.W_OK) != nil }

// ReplaceKey replaces the signing key or the payload keys with the result of `choose`, unless that is
// nil. No rotation can begin during the call. The directory's changes of that key are replaced with
// those in the log, and the previous file is kept.
func (h *Home) ReplaceKey(kind events.LedgerKey, logged []events.KeyChanged, at events.Instant, choose func() []byte) error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	text := choose()
	if text == nil {
		return nil
	}
	defer clear(text)
	file := h.PayloadKeyFile()
	if kind == events.KeyOfHeads {
		file = h.HeadKeyFile()
	}
	if former, err := os.ReadFile(file); err == nil {
		defer clear(former)
		if err := atomicfile.Write(h.WritableKeyFile(file)+".replaced-"+at.Time().UTC().Format("20060102T150405.000Z"), former, secretMode); err != nil {
			return err
		}
	}
	changes, err := h.KeyChanges()
	if err != nil {
		return err
	}
	changes = slices.DeleteFunc(changes, func(c events.KeyChanged) bool { return c.Key == kind })
	for _, c := range logged {
		if c.Key == kind {
			changes = append(changes, c)
		}
	}
	if len(changes) > 0 || exists(h.keyChangesFile()) {
		if err := h.writeKeyChanges(changes); err != nil {
			return err
		}
	}
	return atomicfile.Write(h.WritableKeyFile(file), text, secretMode)
}
