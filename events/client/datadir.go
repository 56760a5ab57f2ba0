package client

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/goccy/go-yaml"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/nodefile"
)

// fillFromDataDir sets the unset URL, TLS, KeyFile and CredsFile fields from the data directory.
func (c *Config) fillFromDataDir(tenant events.Tenant, name events.Principal) error {
	node, err := readNodeInfo(c.Data)
	if err != nil {
		return err
	}
	if c.URL == "" {
		c.URL = node.NATSURL
	}
	if c.TLS == nil {
		if c.TLS, err = node.TLS(); err != nil {
			return fmt.Errorf("%s: %w", c.Data, err)
		}
	}
	if c.KeyFile == "" && c.CredsFile == "" {
		c.KeyFile, err = findKeyFile(c.Data, tenant, name)
	}
	if c.CredsFile == "" && node.Creds != "" {
		c.CredsFile = natsconn.CredsFile(c.KeyFile)
	}
	return err
}

// readNodeInfo reads node.json in a data directory.
func readNodeInfo(dir string) (nodefile.Info, error) {
	info, err := nodefile.Read(dir)
	var copied *nodefile.CopyError
	switch {
	case errors.As(err, &copied):
		return info, fmt.Errorf("%w: no node is running on %s, which is a copy of %s", ErrUnreachable, dir, copied.Original)
	case errors.Is(err, os.ErrNotExist):
		return info, fmt.Errorf("%w: no node is running on %s; start one with %s", ErrUnreachable, dir, hint.New("serve", "--data %s", dir))
	}
	return info, err
}

// findKeyFile returns the key file that matches the user's public key in users.yaml. A node that
// joined a cluster has no users.yaml, in which case the file is chosen by name only.
func findKeyFile(dir string, tenant events.Tenant, name events.Principal) (string, error) {
	public, err := lookupPublicKey(dir, tenant, name)
	if err != nil {
		return "", err
	}
	base := filepath.Join(dir, "keys", string(name)+".nk")
	ofTenant := filepath.Join(dir, "keys", string(tenant)+"."+string(name)+".nk")
	for _, file := range []string{base, ofTenant, base + ".next", ofTenant + ".next"} {
		if own, err := readPublicKey(file); err == nil && (public == "" || own == public) {
			return file, nil
		}
	}
	return "", fmt.Errorf("no key for %s/%s was found in %s; specify the key file, or create the user with effectd user add %s", tenant, name, filepath.Join(dir, "keys"), name)
}

// lookupPublicKey returns the user's public key from users.yaml, or "" if that file does not exist.
func lookupPublicKey(dir string, tenant events.Tenant, name events.Principal) (string, error) {
	text, err := os.ReadFile(filepath.Join(dir, "users.yaml"))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	var table struct {
		Users []struct {
			Tenant    events.Tenant    `yaml:"tenant"`
			Principal events.Principal `yaml:"principal"`
			PublicKey string           `yaml:"public_key"`
		} `yaml:"users"`
	}
	if err == nil {
		text, err = events.PlainText(text)
	}
	if err == nil {
		err = yaml.Unmarshal(text, &table)
	}
	if err != nil {
		return "", fmt.Errorf("read users.yaml in %s: %w", dir, err)
	}
	for _, u := range table.Users {
		if u.Tenant == tenant && u.Principal == name {
			return u.PublicKey, nil
		}
	}
	return "", fmt.Errorf("the ledger in %s has no user %s/%s; to list its users, run effectd user list", dir, tenant, name)
}
