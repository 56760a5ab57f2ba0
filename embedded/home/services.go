package home

import (
	"errors"
	"fmt"
	"os"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/natsserver"
)

// ServerConfig returns the configuration for an external NATS server. It includes the ledger's
// users, the service keys derived from keyFile, and the TLS certificate. If store is empty, the
// owner must set store_dir.
func (h *Home) ServerConfig(keyFile, store string) (string, error) {
	users, err := h.Users()
	if err != nil {
		return "", err
	}
	public, err := publicServiceKeys(keyFile)
	if err != nil {
		return "", err
	}
	next, err := publicServiceKeys(h.NextLedgerKeyFile(keyFile))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	c, err := h.LoadConfig()
	if err != nil {
		return "", err
	}
	return natsserver.Config(natsserver.Layout{Users: users, Services: public, NextServices: next, StoreDir: store, Certificate: c.TLS.Cert, Key: c.TLS.Key})
}

func publicServiceKeys(file string) (map[natsserver.Service]string, error) {
	keys, err := LoadServiceKeys(file)
	if err != nil {
		return nil, err
	}
	return natsserver.ServicePublicKeys(keys)
}

// LoadServiceKeys derives effectd's service keys from the seed in a file.
func LoadServiceKeys(file string) (map[natsserver.Service]nkeys.KeyPair, error) {
	key, err := LoadKey(file)
	if err != nil {
		return nil, err
	}
	defer key.Wipe() // also wipes the slice that Seed returns
	seed, err := key.Seed()
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", file, err)
	}
	return natsserver.ServiceKeys(seed)
}
