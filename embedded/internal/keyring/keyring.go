// Package keyring encrypts the ledger's own keys and settings with the root key, so that a backup
// can contain them.
//
// Invariants:
//
//	K1  A keyring only gains keys, so a node with older or fewer keys cannot remove one.
//	K2  A keyring never contains a user's key or an operation's secret.
//	K3  Damage is detected without the root key, so that it is not mistaken for a wrong key.
//	K4  The log decides which key a node installs. An installation never deletes a key, and keeps
//	    one that is waiting to be logged if it succeeds the log's key.
package keyring

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Errors that [Open] returns.
var (
	ErrWrongKey = errors.New("the root key is not the key that encrypted the keyring")
	ErrDamaged  = errors.New("the keyring is damaged")
)

// A Keyring is everything besides the log that a restore needs.
type Keyring struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	// Keys lists the current and former keys, in the order in which they were added.
	Keys    []Key               `json:"keys"`
	Changes []events.KeyChanged `json:"changes"`
	// Settings is nil until a node has stored its settings.
	Settings *Settings `json:"settings,omitzero"`
}

// A Key is one of the ledger's own keys.
type Key struct {
	Kind   events.LedgerKey `json:"kind"`
	Public string           `json:"public"`
	Secret string           `json:"secret"` // in the format of the key's file
	// IsNext is set for a ledger key whose rotation has not been finished.
	IsNext bool `json:"next,omitzero"`
}

// Settings is a node's effectd.yaml, and how the node was started.
type Settings struct {
	Text []byte `json:"text"`
	// Backup is the location of the backup, as the node resolved it.
	Backup string `json:"backup"`
	// Launch is nil if the node was older than 0.11.0.
	Launch *home.Launch `json:"launch,omitzero"`
}

// Has reports whether the keyring contains the key with the given public key.
func (k *Keyring) Has(public string) bool {
	return slices.ContainsFunc(k.Keys, func(key Key) bool { return key.Public == public })
}

// PublicKeys returns the public keys of all keys.
func (k *Keyring) PublicKeys() (public []string) {
	for _, key := range k.Keys {
		public = append(public, key.Public)
	}
	return public
}

// Add adds the keys and key changes that only `other` has, and reports whether there were any.
func (k *Keyring) Add(other *Keyring) (added bool) {
	for _, key := range other.Keys {
		switch i := slices.IndexFunc(k.Keys, func(had Key) bool { return had.Public == key.Public }); {
		case i < 0:
			k.Keys, added = append(k.Keys, key), true
		case k.Keys[i].IsNext && !key.IsNext:
			k.Keys[i], added = key, true
		}
	}
	for _, change := range other.Changes {
		if !slices.Contains(k.Changes, change) {
			k.Changes, added = append(k.Changes, change), true
		}
	}
	return added
}

// AddCopies adds the keys of the stored keyrings that belong to the same ledger, and returns their
// names. It skips those that [Open] refuses.
func (k *Keyring) AddCopies(copies map[string][]byte, rootKey, previous string) (merged []string) {
	for _, name := range slices.Sorted(maps.Keys(copies)) {
		if other, _, err := Open(copies[name], rootKey, previous); err == nil && other.LedgerID == k.LedgerID {
			k.Add(other)
			merged = append(merged, name)
		}
	}
	return merged
}

// NewestFirst returns the keys of one kind. The first is the current key, which is the most
// recently added key that no change has replaced.
func (k *Keyring) NewestFirst(kind events.LedgerKey) []Key {
	var current, replaced []Key
	for _, key := range slices.Backward(k.Keys) {
		switch {
		case key.Kind != kind, key.IsNext:
		case slices.ContainsFunc(k.Changes, func(c events.KeyChanged) bool { return c.Former == key.Public }):
			replaced = append(replaced, key)
		default:
			current = append(current, key)
		}
	}
	return append(current, replaced...)
}

// Check returns [ErrDamaged] if a stored keyring has been altered. It needs no root key.
func Check(stored []byte) error {
	_, err := parseEnvelope(stored)
	return err
}

const format = 1

// An envelope is the stored form of a keyring.
type envelope struct {
	V      int           `json:"v"`
	Salt   []byte        `json:"salt"`
	Sealed []byte        `json:"sealed"`
	SHA256 events.Digest `json:"sha256"` // of Salt and Sealed (invariant K3)
}

func (e *envelope) checksum() events.Digest {
	return events.DigestBytes(slices.Concat(e.Salt, e.Sealed))
}

// newCipher returns AES-256-GCM with a key that is derived from the root key and the salt.
func newCipher(rootKey string, salt []byte) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, []byte(rootKey), salt, "effectd keyring", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal returns the keyring's stored form.
func (k *Keyring) Seal(rootKey string) ([]byte, error) {
	plain, err := json.Marshal(k)
	if err != nil {
		return nil, err
	}
	defer clear(plain)
	e := envelope{V: format, Salt: make([]byte, 32)}
	_, _ = rand.Read(e.Salt) // never fails
	aead, err := newCipher(rootKey, e.Salt)
	if err != nil {
		return nil, err
	}
	e.Sealed = aead.Seal(nil, nil, plain, nil)
	e.SHA256 = e.checksum()
	text, err := json.Marshal(e)
	return append(text, '\n'), err
}

// Open decrypts a stored keyring with the root key, or else with the previous root key, unless that
// is empty. The `byPrevious` result is true if the keyring should be sealed again.
func Open(stored []byte, rootKey, previous string) (k *Keyring, byPrevious bool, err error) {
	e, err := parseEnvelope(stored)
	if err != nil {
		return nil, false, err
	}
	if k, err = e.open(rootKey); errors.Is(err, ErrWrongKey) && previous != "" {
		k, err = e.open(previous)
		return k, err == nil, err
	}
	return k, false, err
}

func parseEnvelope(stored []byte) (*envelope, error) {
	e := &envelope{}
	if err := json.Unmarshal(stored, e); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if e.V > format {
		return nil, fmt.Errorf("the keyring has format %d, which requires a later version of effectd", e.V)
	}
	if e.V != format || e.SHA256 != e.checksum() {
		return nil, fmt.Errorf("%w: its checksum does not match", ErrDamaged)
	}
	return e, nil
}

func (e *envelope) open(rootKey string) (*Keyring, error) {
	aead, err := newCipher(rootKey, e.Salt)
	if err != nil {
		return nil, err
	}
	plain, err := aead.Open(nil, nil, e.Sealed, nil)
	if err != nil {
		return nil, ErrWrongKey
	}
	defer clear(plain)
	k := &Keyring{}
	if json.Unmarshal(plain, k) != nil { // the parser's error could quote a key
		return nil, fmt.Errorf("%w: its content cannot be parsed", ErrDamaged)
	}
	return k, nil
}
