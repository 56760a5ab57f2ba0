package home

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events/client"
)

// CredentialKey returns the key that is used to fingerprint secrets. It is derived from the ledger
// key, which every node has. If file is empty, as it is with an embedded server, CredentialKey uses
// the ledger key in the data directory, creating it if necessary.
//
// Replacing the ledger key with an unrelated key changes the fingerprints, so effects that are
// already permitted would never be sent.
func (h *Home) CredentialKey(file string) ([]byte, error) {
	var err error
	if file == "" {
		if file, err = h.LedgerKeyFile(); err != nil {
			return nil, fmt.Errorf("load the key for fingerprinting secrets: %w", err)
		}
	}
	if kept, err := readFingerprintKey(file); err != nil || kept != nil {
		return kept, err
	}
	key, err := client.ReadKey(file)
	if err != nil {
		return nil, err
	}
	defer key.Wipe() // Wipe also clears the slice that Seed returns.
	seed, err := key.Seed()
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", file, err)
	}
	_, raw, err := nkeys.DecodeSeed(seed)
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", file, err)
	}
	defer clear(raw)
	return hkdf.Key(sha256.New, raw, []byte(h.LedgerID()), "effectd fingerprint of secrets", sha256.Size)
}
