package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// ServerConfig returns the configuration for an external NATS server. It includes the ledger's
// users, the service keys derived from keyFile, and the TLS certificate. If the `store` argument is
// empty, the ledger's owner must set `store_dir` in the result.
func (h *Home) ServerConfig(keyFile, store string) (string, error) {
	l, err := h.ServerLayout(keyFile)
	if err != nil {
		return "", err
	}
	l.StoreDir = store
	return natsserver.Config(l)
}

// ServerLayout returns the input from which [Home.ServerConfig] generates the configuration.
func (h *Home) ServerLayout(keyFile string) (l natsserver.Layout, err error) {
	users, err := h.Users()
	if err != nil {
		return l, err
	}
	public, err := loadServicePublicKeys(keyFile)
	if err != nil {
		return l, err
	}
	next, err := loadServicePublicKeys(h.NextLedgerKeyFile(keyFile))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return l, err
	}
	c, err := h.LoadConfig()
	if err != nil {
		return l, err
	}
	return natsserver.Layout{Users: users, Services: public, NextServices: next, Certificate: c.TLS.Cert, Key: c.TLS.Key}, nil
}

// KeyFiles returns the absolute path of each user's key file. If a user's seed is not stored in
// this directory, the user is mapped to a placeholder path.
func (h *Home) KeyFiles(users []events.User) (map[events.Actor]string, error) {
	files := map[events.Actor]string{}
	for _, u := range users {
		file := h.SeedFile(u)
		if file == "" {
			file = filepath.Join(h.KeysDir(), string(u.Tenant)+"."+string(u.Principal)+".remote"+keySuffix)
		}
		file, err := filepath.Abs(file)
		if err != nil {
			return nil, err
		}
		files[events.ActorOf(u.Tenant, u.Principal)] = file
	}
	return files, nil
}

func loadServicePublicKeys(file string) (map[natsserver.Service]string, error) {
	keys, err := LoadServiceKeys(file)
	if err != nil {
		return nil, err
	}
	return natsserver.ServicePublicKeys(keys)
}

// LoadServiceKeys derives effectd's service keys from the seed in a file.
func LoadServiceKeys(file string) (map[natsserver.Service]nkeys.KeyPair, error) {
	key, err := client.ReadKey(file)
	if err != nil {
		return nil, err
	}
	defer key.Wipe() // Wipe also clears the slice that Seed returns.
	seed, err := key.Seed()
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", file, err)
	}
	return natsserver.ServiceKeys(seed)
}
