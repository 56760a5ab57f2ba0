package client

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/effectd/effectd/events/nodefile"
)

const (
	dataDirName   = "effectd-data"
	startNodeHint = "for an existing ledger, start its node and set EFFECTD_DATA, or EFFECTD_URL and EFFECTD_TOKEN; for a new one, run effectd dev"
)

// discovered holds the client that the calls of [Once] share unless they are given one.
var discovered discovery

// A discovery keeps one client for as long as it works and the environment is unchanged. A replaced
// client is not closed, because running calls still need it. Its idle connections time out.
type discovery struct {
	mu     sync.Mutex
	from   nodeEnvironment
	client *Client
}

// A nodeEnvironment holds the environment variables that select a node.
type nodeEnvironment struct{ url, token, data string }

func (d *discovery) get() (*Client, error) {
	env := nodeEnvironment{os.Getenv("EFFECTD_URL"), os.Getenv("EFFECTD_TOKEN"), os.Getenv("EFFECTD_DATA")}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.client != nil && d.from == env {
		return d.client, nil
	}
	cfg, err := env.resolve()
	if err != nil {
		return nil, fmt.Errorf("%w: %w; %s", ErrUnreachable, err, startNodeHint)
	}
	c, err := newHTTPAPIClient(cfg)
	if err != nil {
		return nil, fmt.Errorf("%w: %w; %s", ErrUnreachable, err, startNodeHint)
	}
	d.from, d.client = env, c
	return c, nil
}

func (d *discovery) forget(c *Client) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.client == c {
		d.client = nil
	}
}

// resolve returns a configuration that follows a local node to a new port, but never to another ledger
// (invariant C6).
func (env nodeEnvironment) resolve() (Config, error) {
	cfg := Config{APIURL: env.url, Token: env.token}
	switch {
	case env.url != "" && env.token == "":
		return cfg, errors.New("EFFECTD_URL is set without EFFECTD_TOKEN")
	case env.url != "":
		return cfg, nil
	}
	dir, err := env.findDataDir()
	if err != nil {
		return cfg, err
	}
	url, ledger, err := locateLocalAPI(dir)
	cfg.APIURL = url
	if cfg.Token == "" {
		cfg.TokenFile = filepath.Join(dir, "token")
	}
	cfg.CurrentAPIURL = func() (string, error) {
		url, current, err := locateLocalAPI(dir)
		if err == nil && current != ledger {
			return "", fmt.Errorf("the ledger in %s has been replaced by another", dir)
		}
		return url, err
	}
	return cfg, err
}

func (env nodeEnvironment) findDataDir() (string, error) {
	start, err := filepath.Abs(env.data) // the working directory if env.data is empty
	if err != nil || env.data != "" {
		return start, err
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		data := filepath.Join(dir, dataDirName)
		if info, err := os.Stat(data); err == nil && info.IsDir() {
			if !hasTrustedOwner(info) { // anyone can create a directory in a shared parent such as /tmp
				return "", fmt.Errorf("%s belongs to another user, so it is used only if EFFECTD_DATA names it", data)
			}
			return data, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("there is no %s in %s or above it", dataDirName, start)
		}
	}
}

// locateLocalAPI returns the address and the ledger of the node that is running on dir.
func locateLocalAPI(dir string) (url, ledger string, err error) {
	node, err := nodefile.Read(dir)
	switch {
	case errors.As(err, new(*nodefile.CopyError)):
		return "", "", fmt.Errorf("no node is running on %s: %w", dir, err)
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return "", "", err
	case err != nil, hasExited(node.PID): // another program may have taken the port of a killed node
		return "", "", fmt.Errorf("no node is running on %s", dir)
	case node.APIURL == "":
		return "", "", fmt.Errorf("the node on %s does not serve the HTTP API", dir)
	}
	// The console's listener avoids a proxy or a certificate. Without those, it may refuse the API.
	if !strings.HasPrefix(node.APIURL, "http://") && strings.HasPrefix(node.LocalURL, "http://") {
		return node.LocalURL, node.LedgerID, nil
	}
	return node.APIURL, node.LedgerID, nil
}

func hasExited(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil {
		return true
	}
	defer func() { _ = p.Release() }()
	return errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}
