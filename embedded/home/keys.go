package home

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/client"
)

const keySuffix = ".nk"

// ErrNoKeyFile is returned when a user's seed is not in the data directory.
var ErrNoKeyFile = errors.New("no key file")

// ErrNoLedgerKey is returned when the key with which the ledger connects to NATS is kept elsewhere.
var ErrNoLedgerKey = errors.New("the ledger's NATS key is not in this directory")

// PublicKeyOf returns the public key for the seed in a file.
func PublicKeyOf(file string) (string, error) {
	key, err := client.ReadKey(file)
	if err != nil {
		return "", err
	}
	defer key.Wipe()
	return key.PublicKey()
}

// KeyFile returns the path of a user's seed file. The path is keys/NAME.nk, or keys/TENANT.NAME.nk
// if another tenant already uses that name. If a [Rotation] was left unfinished, the path has the
// suffix ".next".
func (h *Home) KeyFile(t events.Tenant, p events.Principal) (string, error) {
	users, err := h.Users()
	if err != nil {
		return "", err
	}
	for _, u := range users {
		if u.Tenant != t || u.Principal != p {
			continue
		}
		if file := h.SeedFile(u); file != "" {
			return file, nil
		}
		return "", fmt.Errorf("%w in %s matches the public key of %s/%s", ErrNoKeyFile, h.KeysDir(), t, p)
	}
	return "", fmt.Errorf("%s/%s: %w", t, p, ErrUnknownUser)
}

// SeedFile returns the path of a user's seed, or "" if it is not in this directory.
func (h *Home) SeedFile(u events.User) string {
	for _, file := range h.candidateKeyFiles(u.Tenant, u.Principal) {
		if pub, err := PublicKeyOf(file); err == nil && pub == u.PublicKey {
			return file
		}
	}
	return ""
}

func (h *Home) candidateKeyFiles(t events.Tenant, p events.Principal) []string {
	own, ofTenant := h.keyPath(string(p)+keySuffix), h.keyPath(string(t)+"."+string(p)+keySuffix)
	return []string{own, ofTenant, own + nextSuffix, ofTenant + nextSuffix}
}

// ExistingLedgerKeyFile is like [Home.LedgerKeyFile], but returns "" instead of creating the key.
func (h *Home) ExistingLedgerKeyFile() string {
	const name = string(events.SystemPrincipal) + keySuffix
	for _, file := range []string{h.keyPath(name), filepath.Join(h.dir, name)} {
		if exists(file) {
			return file
		}
	}
	return ""
}

// LedgerKeyFile returns the path of the key that effectd uses to connect to an external NATS
// server. On first use, the key is created in keys/, or in the data directory if keys/ is
// read-only. A node that has joined external servers never creates it, because they accept only
// the original.
func (h *Home) LedgerKeyFile() (string, error) {
	file := h.keyPath(string(events.SystemPrincipal) + keySuffix)
	unlock, err := h.lockKeys()
	if err != nil {
		return "", err
	}
	defer unlock()
	if existing := h.ExistingLedgerKeyFile(); existing != "" {
		return existing, nil
	}
	if h.identity.Joined && h.Elsewhere() {
		return "", fmt.Errorf("%s: %w", h.dir, ErrNoLedgerKey)
	}
	fallback := filepath.Join(h.dir, filepath.Base(file))
	seed, _, err := newSeed(nkeys.CreateUser)
	if err != nil {
		return "", err
	}
	defer clear(seed)
	if writeSeed(file, seed) == nil {
		return file, nil
	}
	return fallback, writeSeed(fallback, seed)
}

// newSeed generates an nkey of the kind that `create` makes. The caller must clear the seed.
func newSeed(create func() (nkeys.KeyPair, error)) (seed []byte, publicKey string, err error) {
	key, err := create()
	if err != nil {
		return nil, "", err
	}
	defer key.Wipe() // Wipe also clears the slice that Seed returns.
	own, err := key.Seed()
	if err != nil {
		return nil, "", err
	}
	publicKey, err = key.PublicKey()
	return bytes.Clone(own), publicKey, err
}

// writeSeed writes a seed to a file that only its owner can read (invariant H5).
func writeSeed(file string, seed []byte) error {
	text := append(append(make([]byte, 0, len(seed)+1), seed...), '\n')
	defer clear(text)
	return atomicfile.Write(file, text, secretMode)
}

// PayloadKeyFile returns the path of the key for protected payloads. All nodes of a ledger share
// this key.
func (h *Home) PayloadKeyFile() string { return h.keyPath("payload.xk") }

// PayloadKey reads the payload key's seed from the key file, falling back to a [Credential]. The
// caller must wipe the seed.
func (h *Home) PayloadKey() ([]byte, error) {
	text, err := ReadText(h.PayloadKeyFile())
	if err == nil {
		return bytes.TrimSpace(text), nil
	}
	if seed, err := Credential(filepath.Base(h.PayloadKeyFile())); err == nil {
		return []byte(strings.TrimSpace(seed)), nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("the key file keys/payload.xk is missing")
	}
	return nil, fmt.Errorf("read payload key: %w", err)
}

// ensurePayloadKey creates the payload key unless it exists. Replacing the key would make existing
// payloads unreadable.
func (h *Home) ensurePayloadKey() error {
	if exists(h.PayloadKeyFile()) {
		return nil
	}
	seed, _, err := newSeed(nkeys.CreateCurveKeys)
	if err != nil {
		return err
	}
	defer clear(seed)
	return writeSeed(h.WritableKeyFile(h.PayloadKeyFile()), seed)
}
