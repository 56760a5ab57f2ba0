package client

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/goccy/go-yaml"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// local completes the configuration by what the node of a data directory says.
func (c *Config) local(tenant events.Tenant, name events.Principal) error {
	node, err := nodeOn(c.Data)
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
	if c.KeyFile == "" {
		c.KeyFile, err = keyIn(c.Data, tenant, name)
	}
	return err
}

// nodeOn reads node.json in a data directory.
func nodeOn(dir string) (nodefile.Info, error) {
	info, err := nodefile.Read(dir)
	var copied *nodefile.CopyError
	switch {
	case errors.As(err, &copied):
		return info, fmt.Errorf("%w: no node runs on %s, which is a copy of %s", ErrUnreachable, dir, copied.Original)
	case errors.Is(err, os.ErrNotExist):
		return info, fmt.Errorf("%w: no node runs on %s: start one with effectd serve --data %s", ErrUnreachable, dir, dir)
	}
	return info, err
}

// keyIn finds the key file of a user: the one that fits the public key of users.yaml. A node that
// joined has no such file, and then the name decides.
func keyIn(dir string, tenant events.Tenant, name events.Principal) (string, error) {
	public, err := publicKeyIn(dir, tenant, name)
	if err != nil {
		return "", err
	}
	base := filepath.Join(dir, "keys", string(name)+".nk")
	ofTenant := filepath.Join(dir, "keys", string(tenant)+"."+string(name)+".nk")
	for _, file := range []string{base, ofTenant, base + ".next", ofTenant + ".next"} {
		if own, err := publicKeyOf(file); err == nil && (public == "" || own == public) {
			return file, nil
		}
	}
	return "", fmt.Errorf("no key of %s/%s is in %s: name its file, or make a user: effectd user add %s", tenant, name, filepath.Join(dir, "keys"), name)
}

// publicKeyIn is the public key that users.yaml gives a user; empty if there is no such file.
func publicKeyIn(dir string, tenant events.Tenant, name events.Principal) (string, error) {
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
		return "", fmt.Errorf("read the users of %s: %w", dir, err)
	}
	for _, u := range table.Users {
		if u.Tenant == tenant && u.Principal == name {
			return u.PublicKey, nil
		}
	}
	return "", fmt.Errorf("%s has no user %s/%s: see effectd user list", dir, tenant, name)
}
