package home

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/client"
)

const keySuffix = ".nk"

// LoadKey reads the seed of a user nkey from a file. The caller wipes the pair
// when done.
func LoadKey(file string) (nkeys.KeyPair, error) {
	return client.ReadKey(file)
}

// PublicKeyOf reads the public half of the seed in a file.
func PublicKeyOf(file string) (string, error) {
	key, err := LoadKey(file)
	if err != nil {
		return "", err
	}
	defer key.Wipe()
	return key.PublicKey()
}

// KeyFile is where the seed of a user lies: keys/NAME.nk, or keys/TENANT.NAME.nk
// where another tenant has that name already. After a [Rotation] that did not finish it is
// beside that.
func (h *Home) KeyFile(t events.Tenant, p events.Principal) (string, error) {
	users, err := h.Users()
	if err != nil {
		return "", err
	}
	for _, u := range users {
		if u.Tenant != t || u.Principal != p {
			continue
		}
		if file := h.seedOf(u); file != "" {
			return file, nil
		}
		return "", fmt.Errorf("no key file in %s fits the public key of %s/%s", h.KeysDir(), t, p)
	}
	return "", fmt.Errorf("%s/%s: %w", t, p, ErrUnknownUser)
}

// seedOf is the file with the seed of a user's key; empty if it is not here.
func (h *Home) seedOf(u events.User) string {
	for _, file := range h.keyFiles(u.Tenant, u.Principal) {
		if pub, err := PublicKeyOf(file); err == nil && pub == u.PublicKey {
			return file
		}
	}
	return ""
}

func (h *Home) keyFiles(t events.Tenant, p events.Principal) []string {
	own, ofTenant := filepath.Join(h.KeysDir(), string(p)+keySuffix), filepath.Join(h.KeysDir(), string(t)+"."+string(p)+keySuffix)
	return []string{own, ofTenant, own + nextSuffix, ofTenant + nextSuffix}
}

// LedgerKeyFile is the key of effectd itself on an external server. It is made when first
// asked for: beside the other keys, or in the data directory if its owner lets nobody write
// there.
func (h *Home) LedgerKeyFile() (string, error) {
	file := filepath.Join(h.KeysDir(), string(events.SystemPrincipal)+keySuffix)
	unlock, err := h.lockKeys()
	if err != nil {
		return "", err
	}
	defer unlock()
	beside := filepath.Join(h.dir, filepath.Base(file))
	for _, made := range []string{file, beside} {
		if exists(made) {
			return made, nil
		}
	}
	seed, _, err := newSeed()
	if err != nil {
		return "", err
	}
	defer clear(seed)
	if writeSeed(file, seed) == nil {
		return file, nil
	}
	return beside, writeSeed(beside, seed)
}

// newSeed makes a user nkey; the caller clears the seed.
func newSeed() (seed []byte, publicKey string, err error) {
	key, err := nkeys.CreateUser()
	if err != nil {
		return nil, "", err
	}
	defer key.Wipe() // also what Seed returns
	own, err := key.Seed()
	if err != nil {
		return nil, "", err
	}
	publicKey, err = key.PublicKey()
	return bytes.Clone(own), publicKey, err
}

// writeSeed writes a seed for its owner alone (H5).
func writeSeed(file string, seed []byte) error {
	text := append(append(make([]byte, 0, len(seed)+1), seed...), '\n')
	defer clear(text)
	return atomicfile.Write(file, text, secretMode)
}

// PayloadKeyFile is where the key of the protected payloads lies. Every node of the
// ledger has the same one.
func (h *Home) PayloadKeyFile() string { return filepath.Join(h.KeysDir(), "payload.xk") }

// PayloadKey reads the seed of that key, from its file or else as a [Credential]; the caller
// wipes it.
func (h *Home) PayloadKey() ([]byte, error) {
	text, err := ReadText(h.PayloadKeyFile())
	if err == nil {
		return bytes.TrimSpace(text), nil
	}
	if errors.Is(err, events.ErrUTF16) {
		return nil, fmt.Errorf("its key: %w", err)
	}
	seed, err := Credential(filepath.Base(h.PayloadKeyFile()))
	if err != nil {
		return nil, errors.New("its key is missing: keys/payload.xk")
	}
	return []byte(strings.TrimSpace(seed)), nil
}

// makePayloadKey makes that key once: what was sealed with it opens with no other.
func (h *Home) makePayloadKey() error {
	if exists(h.PayloadKeyFile()) {
		return nil
	}
	key, err := nkeys.CreateCurveKeys()
	if err != nil {
		return err
	}
	defer key.Wipe()
	seed, err := key.Seed()
	if err != nil {
		return err
	}
	defer clear(seed)
	return writeSeed(h.PayloadKeyFile(), seed)
}
