package main

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// errNotRunning: no node has said that it runs on the data directory.
var errNotRunning = errors.New("no node runs on this directory")

// running is node.json: what a node leaves in its data directory while it serves.
type running struct {
	NATSURL  string `json:"nats_url"`
	Console  string `json:"console_url"`
	LocalURL string `json:"console_local_url"`
	PID      int    `json:"pid"`
	LedgerID string `json:"ledger_id"`
	Config   string `json:"config"`
	Data     string `json:"data"`
	Waits    bool   `json:"waits"`
	External bool   `json:"external"`
	TLSCA    string `json:"tls_ca"`
	TLSCert  string `json:"tls_cert"`
	TLSName  string `json:"tls_name"`
	Secrets  string `json:"credentials"`

	Passkeys map[events.Actor][]events.Passkey `json:"passkeys"`

	Reloads        int64         `json:"reloads"`
	Refused        string        `json:"refused"`
	Later          []string      `json:"later"`
	AlsoChanged    []string      `json:"also_changed"`
	UsersSHA256    events.Digest `json:"users_sha256"`
	PolicySHA256   events.Digest `json:"policy_sha256"`
	PolicyRevision int64         `json:"policy_revision"`
	UsersRevision  int64         `json:"users_revision"`
	LimitsRevision int64         `json:"limits_revision"`
	RetiredSHA256  events.Digest `json:"retired_sha256"`
}

// runningOn reads what the node of a data directory says.
func runningOn(h *home.Home) (running, error) {
	var r running
	text, err := os.ReadFile(filepath.Join(h.Dir(), "node.json"))
	if errors.Is(err, os.ErrNotExist) {
		return r, hint(fmt.Errorf("%s: %w", h.Dir(), errNotRunning), "start one: effectd serve --data %s", shellWord(h.Dir()))
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return r, fmt.Errorf("node.json: %w", err)
	}
	if of, err := os.Stat(r.Data); err == nil { // a copy of the directory has its node.json too
		if own, err := os.Stat(h.Dir()); err == nil && !os.SameFile(of, own) {
			return running{}, hint(fmt.Errorf("%s: %w", h.Dir(), errNotRunning), "start one: effectd serve --data %s", shellWord(h.Dir()))
		}
	}
	return r, nil
}

// handed reports whether the service manager has handed a secret to the node that runs on a
// directory.
func handed(h *home.Home, name string) bool {
	node, err := runningOn(h)
	if err != nil || node.Secrets == "" {
		return false
	}
	_, err = os.Stat(filepath.Join(node.Secrets, name))
	return err == nil
}

// local is a user of the data directory, on the node that runs there.
func (t *target) local(role events.Role) (identity, error) {
	h, err := home.Open(t.Data, "")
	if err != nil {
		return identity{}, err
	}
	tenant, name := t.user()
	u, err := userNamed(h, cmp.Or(name, string(role)), tenant)
	if err != nil {
		return identity{}, err
	}
	file, err := h.KeyFile(u.Tenant, u.Principal)
	if err != nil {
		return identity{}, err
	}
	node, err := runningOn(h)
	if err != nil {
		return identity{}, err
	}
	trust, err := node.trust()
	return identity{url: node.NATSURL, seedFile: file, tenant: u.Tenant, principal: u.Principal, dir: h.Dir(), trust: trust}, err
}

// trust is how to know the node's server: by its own certificate, or as the node
// does; nil without TLS.
func (r running) trust() (*tls.Config, error) {
	switch {
	case r.TLSCert != "":
		return home.Trust([]byte(r.TLSCert), r.TLSName)
	case r.TLSCA != "":
		return home.TrustFile(r.TLSCA)
	}
	return nil, nil
}

// userNamed finds a principal by name, or else the only one of a role.
func userNamed(h *home.Home, name string, tenant events.Tenant) (events.User, error) {
	users, err := h.Users()
	if err != nil {
		return events.User{}, err
	}
	of := func(match func(events.User) bool) []events.User {
		return slices.DeleteFunc(slices.Clone(users), func(u events.User) bool {
			return tenant != "" && u.Tenant != tenant || !match(u)
		})
	}
	found := of(func(u events.User) bool { return string(u.Principal) == name })
	if len(found) == 0 {
		found = of(func(u events.User) bool { return string(u.Role) == name })
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		if !h.HoldsFiles() {
			return events.User{}, &usage{"the users of this ledger are in the directory of another node, and not in " + h.Dir(), "ask there, or with --nats URL --nkey FILE"}
		}
		return events.User{}, &usage{"no user " + name + " in " + h.Dir(), "effectd user list --data " + shellWord(h.Dir())}
	}
	return events.User{}, &usage{"more than one user is meant by " + name, "name one: --as TENANT/NAME"}
}

// lasting has a connection outlive the node: it comes back for as long as the program runs, to where the
// node of the directory listens then.
func (i identity) lasting() []nats.Option {
	options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(100 * time.Millisecond), nats.IgnoreAuthErrorAbort()}
	if i.dir != "" {
		options = append(options, nats.SetCustomDialer(present{i.dir}))
	}
	return options
}

// present is the way to the node that runs on a directory now.
type present struct{ dir string }

// Dial implements [nats.CustomDialer].
func (p present) Dial(network, address string) (net.Conn, error) {
	if h, err := home.Open(p.dir, ""); err == nil {
		if node, err := runningOn(h); err == nil {
			if at, err := url.Parse(node.NATSURL); err == nil && at.Port() != "" {
				address = at.Host
			}
		}
	}
	return net.DialTimeout(network, address, nats.DefaultTimeout)
}
