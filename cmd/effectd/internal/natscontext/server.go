package natscontext

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// A Server describes how a ledger's users reach its NATS server from this machine.
type Server struct {
	URL string // empty if the address is unknown
	// Settings are those of the node. If they have Creds, each user needs a credentials file too.
	Settings natsconn.Settings
	// IsAssumed reports that no node is running, so the next one may listen on another address.
	IsAssumed bool
	Warning   string // why a connection may fail
}

// FindServer returns the server of a data directory's node. If no node is running, it assumes that
// the next one will listen on the given HOST:PORT, or on the default address if that is empty.
//
// An unspecified host becomes 127.0.0.1. The URL is empty if the address is unknown.
func FindServer(data, listen string) (Server, error) {
	h, err := home.Open(data, "")
	if err != nil {
		return Server{}, err
	}
	node, err := nodefile.Read(h.Dir())
	hasNode := err == nil
	switch {
	case !hasNode && !errors.Is(err, os.ErrNotExist):
		return Server{}, err
	case node.External:
		return Server{URL: node.NATSURL, Settings: node.Settings()}, nil
	case !hasNode && h.Elsewhere():
		return Server{}, nil
	}
	if h, err = home.Open(data, cmp.Or(node.Config, h.LoadedConfigDir())); err != nil {
		return Server{}, err
	}
	isRunning := hasNode && home.Unlocked(h.Dir()) != nil
	if at, err := url.Parse(node.NATSURL); err == nil && hasNode {
		listen = at.Host
	}
	s := Server{IsAssumed: !isRunning}
	host, port, _ := net.SplitHostPort(cmp.Or(listen, "127.0.0.1:4222")) // a malformed address has no port
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	scheme := "nats://"
	if !isRunning || node.TLSCert != "" {
		cfg, err := h.LoadConfig()
		if err != nil {
			return Server{}, err
		}
		if isRunning || cfg.TLS.Cert != "" {
			scheme = "tls://"
			if host, err = s.trust(cfg.TLS, host); err != nil {
				return Server{}, err
			}
		}
	}
	if port != "" && port != "0" {
		s.URL = scheme + net.JoinHostPort(host, port)
	}
	return s, nil
}

// trust selects the file that verifies the embedded server's certificate. It returns the name by
// which to connect, because the `nats` tool checks the certificate against the host in the URL.
//
// The CA is `tls.ca` if that verifies the certificate, none if the system's roots do, and otherwise
// `tls.cert`.
func (s *Server) trust(c home.TLSConfig, host string) (string, error) {
	chain, err := readCertificates(c.Cert)
	if err != nil {
		return "", fmt.Errorf("read the certificate that tls.cert names: %w", err)
	}
	own, _ := readCertificates(c.CA) // that setting is for external servers, so it is only a candidate
	switch {
	case isIssuedBy(chain, newPool(own)):
		s.Settings.CA = c.CA
	case !isIssuedBy(chain, nil):
		s.Settings.CA = c.Cert // Go accepts a server's own certificate as a root
	}
	leaf, names := chain[0], []string{host}
	if host == "localhost" || host == "127.0.0.1" {
		names = append(names, "127.0.0.1", "localhost")
	}
	if i := slices.IndexFunc(names, func(name string) bool { return leaf.VerifyHostname(name) == nil }); i >= 0 {
		return names[i], nil
	}
	names = slices.DeleteFunc(slices.Clone(leaf.DNSNames), func(name string) bool { return strings.HasPrefix(name, "*") })
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	if len(names) == 0 {
		s.Warning = "the node's certificate is not valid for " + host + ", so replace that host with a name that the certificate covers"
		return host, nil
	}
	s.Warning = "the node's certificate is not valid for " + host + ", so the context uses " + names[0] + ", which must lead to the node"
	return names[0], nil
}

func readCertificates(file string) (found []*x509.Certificate, err error) {
	text, err := home.ReadText(file)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			found = append(found, c)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no PEM certificate found in %s", file)
	}
	return found, nil
}

func newPool(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

// isIssuedBy reports whether a chain leads to one of the roots. Nil stands for the system's roots.
func isIssuedBy(chain []*x509.Certificate, roots *x509.CertPool) bool {
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: newPool(chain[1:])})
	return err == nil
}

// KeyPlaceholder stands for the file of a key that is not on this machine.
const KeyPlaceholder = "FILE"

// ContextOf returns the context of a user, whose seed is in keyFile unless that is empty. The
// warnings are the reasons why the `nats` tool cannot connect with it yet.
func (s Server) ContextOf(u events.User, keyFile string) (c Context, warnings []string) {
	c = Context{Name: NameOf(u.Tenant, u.Principal), URL: s.URL, NKey: keyFile, InboxPrefix: wire.Inbox(u.Tenant, u.Principal), Settings: s.Settings}
	key := &c.NKey
	if c.Creds != "" {
		key, c.NKey, c.Creds = &c.Creds, "", ""
	}
	if s.Settings.Creds != "" && keyFile != "" {
		c.Creds = natsconn.CredsFile(keyFile)
	}
	if c.Creds != "" && !exists(c.Creds) {
		warnings = append(warnings, c.Creds+" does not exist yet; it is written by the script from effectd nats-config --nsc")
	}
	files := c.files()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := files[name]
		if abs, err := filepath.Abs(*path); err == nil && *path != "" {
			*path = abs
		}
		if os.Expand(*path, func(string) string { return "" }) != *path {
			warnings = append(warnings, "the nats tool takes the $ in "+*path+" for a variable, so name that file through a link without a $")
		}
	}
	*key = cmp.Or(*key, KeyPlaceholder)
	return c, warnings
}
