package home

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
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

// backupKeysEnv is false if the owner saves the ledger's keys instead of the backup.
const backupKeysEnv = "EFFECTD_BACKUP_KEYS"

const minRootKeyLength = 32

// RootKeys holds the secrets that encrypt the keyring in a backup. A node does not write a backup
// with the zero value.
type RootKeys struct {
	Current string
	// Previous only decrypts. It is set while the root key is being rotated.
	Previous string
	// File is the file from which Current was read, if any.
	File string
	// OwnerSavesKeys allows a backup without a keyring. It is ignored if there is a root key.
	OwnerSavesKeys bool
}

// BackupKeysRemedy names the two ways in which a backup can be restored.
const BackupKeysRemedy = "set " + rootKeyFileEnv + " or " + rootKeyEnv + " for the node (if the ledger has no root key yet, generate one with " +
	"openssl rand -base64 32, and keep a copy elsewhere), or set " + backupKeysEnv + "=false if you save keys/ and effectd.yaml yourself"

// CheckBackup refuses a backup, unless its location is empty, if nothing would save the ledger's keys.
func (k RootKeys) CheckBackup(location string) error {
	if location == "" || k.Current != "" || k.OwnerSavesKeys {
		return nil
	}
	return fmt.Errorf("there is no root key, so the backup in %s would lack the ledger's keys, and could not be restored; %s", location, BackupKeysRemedy)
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
	backsUpKeys, err := strconv.ParseBool(cmp.Or(getenv(backupKeysEnv), "true"))
	if err != nil {
		return RootKeys{}, fmt.Errorf("%s must be true or false, not %q", backupKeysEnv, getenv(backupKeysEnv))
	}
	k.OwnerSavesKeys = !backsUpKeys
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
