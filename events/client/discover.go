package client

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/effectd/effectd/events/nodefile"
)

const (
	dataDirName   = "effectd-data"
	startNodeHint = "for an existing ledger, start its node and set EFFECTD_DATA, or EFFECTD_URL and EFFECTD_TOKEN; for a new one, run effectd dev"
)

// discovered holds the client that the calls of [Once] share unless they are given one.
var discovered discovery

// errLedgerReplaced ends the wait for a local node, because the call's ledger will not come back.
var errLedgerReplaced = errors.New("has been replaced by another")

// A discovery keeps one client for as long as it works and the environment is unchanged. A replaced
// client is not closed, because running calls still need it. Its idle connections time out.
type discovery struct {
	mu   sync.Mutex
	node *discoveredNode
}

// A discoveredNode is a client that was found through the environment.
type discoveredNode struct {
	client *Client
	from   nodeEnvironment
	// isExpected is set if the environment has a URL, or if the node has replied. A call then waits for it.
	isExpected atomic.Bool
	isStale    atomic.Bool // a call has given up, so the next one looks for the node again
	hasWarned  atomic.Bool
}

// A nodeEnvironment holds the environment variables that select a node.
type nodeEnvironment struct{ url, token, data string }

// isImplicit reports whether only the working directory selects the ledger.
func (env nodeEnvironment) isImplicit() bool { return env.url == "" && env.data == "" }

// isTestBinary is like testing.Testing, without linking that package into every program.
func isTestBinary() bool { return flag.Lookup("test.v") != nil }

func (d *discovery) get() (*discoveredNode, error) {
	env := nodeEnvironment{os.Getenv("EFFECTD_URL"), os.Getenv("EFFECTD_TOKEN"), os.Getenv("EFFECTD_DATA")}
	d.mu.Lock()
	defer d.mu.Unlock()
	isKnown := d.node != nil && d.node.from == env
	if isKnown && !d.node.isStale.Load() {
		return d.node, nil
	}
	wasExpected := isKnown && d.node.isExpected.Load()
	switch c, err := env.open(); {
	case err == nil:
		d.node = &discoveredNode{client: c, from: env}
		d.node.isExpected.Store(wasExpected || env.url != "")
	case env.url != "":
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	case !wasExpected:
		return nil, fmt.Errorf("%w: %w; %s", ErrUnreachable, err, startNodeHint)
	}
	return d.node, nil
}

func (env nodeEnvironment) open() (*Client, error) {
	cfg, err := env.resolve()
	if err != nil {
		return nil, err
	}
	return newHTTPAPIClient(cfg)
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
			return "", fmt.Errorf("the ledger in %s %w", dir, errLedgerReplaced)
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
