package home

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// The environment variables that specify the root key. No name with the first one as its prefix is
// ever read as a secret.
const (
	rootKeyEnv         = "EFFECTD_ROOT_KEY"
	rootKeyFileEnv     = rootKeyEnv + "_FILE"
	previousRootKeyEnv = rootKeyEnv + "_PREVIOUS"
)

const minRootKeyLength = 32

// RootKeys holds the secrets that encrypt the keyring in a backup. The zero value means that the
// backup has no keyring.
type RootKeys struct {
	Current string
	// Previous only decrypts. It is set while the root key is being rotated.
	Previous string
	// File is the file from which Current was read, if any.
	File string
}

// Source names the variable that specifies the current root key.
func (k RootKeys) Source() string {
	if k.File != "" {
		return rootKeyFileEnv + " (" + k.File + ")"
	}
	return rootKeyEnv
}

// ReadRootKeys reads the root keys from the environment.
func ReadRootKeys(getenv func(name string) string) (k RootKeys, err error) {
	k = RootKeys{Current: strings.TrimSpace(getenv(rootKeyEnv)), Previous: strings.TrimSpace(getenv(previousRootKeyEnv))}
	source := rootKeyEnv
	if file := getenv(rootKeyFileEnv); file != "" {
		if k.Current != "" {
			return RootKeys{}, fmt.Errorf("both %s and %s are set; unset one of them", rootKeyEnv, rootKeyFileEnv)
		}
		key, err := ReadSecret(file)
		if err != nil {
			return RootKeys{}, fmt.Errorf("read the root key from %s: %w", rootKeyFileEnv, err)
		}
		k.Current, k.File, source = strings.TrimSpace(key), file, file
	}
	switch {
	case k.Current == "" && k.Previous != "":
		return RootKeys{}, errors.New(previousRootKeyEnv + " is set, but " + rootKeyEnv + " is not; set it to the new root key")
	case k.Current != "" && utf8.RuneCountInString(k.Current) < minRootKeyLength:
		return RootKeys{}, fmt.Errorf("%s: the root key must be at least %d characters long; to generate one, run: openssl rand -base64 32", source, minRootKeyLength)
	}
	return k, nil
}
