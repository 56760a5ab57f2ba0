package home

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/net/idna"
)

// ConsoleConfig is where people reach the web console.
type ConsoleConfig struct {
	// URL is what the browsers of everybody call the console: links begin with it, and passkeys are
	// registered there (default: the address that the node listens on).
	URL string `yaml:"url"`
}

func (c ConsoleConfig) validate() error {
	if _, err := originOf(c.URL); c.URL != "" && err != nil {
		return fmt.Errorf("console.url: %w", err)
	}
	return nil
}

// withDefaults spells the address as browsers do.
func (c ConsoleConfig) withDefaults() ConsoleConfig {
	if origin, err := originOf(c.URL); err == nil {
		c.URL = origin
	}
	return c
}

// originOf is the origin of an address, as browsers spell it: in lower case and ASCII, without the
// port that its scheme has anyway. It refuses what no passkey can be registered for.
func originOf(address string) (string, error) {
	at, err := url.Parse(address)
	if err != nil || at.Host == "" || at.Opaque != "" || at.User != nil {
		return "", errors.New("want the address that people open, such as https://ledger.example.org")
	}
	if at.Path != "" && at.Path != "/" || at.RawQuery != "" || at.Fragment != "" {
		return "", errors.New("want an address without a path: have the proxy serve the console at the root of a name of its own")
	}
	if net.ParseIP(at.Hostname()) != nil {
		return "", errors.New("want a name, not an IP address: browsers register passkeys for names alone")
	}
	host, err := idna.Lookup.ToASCII(at.Hostname())
	if err != nil {
		return "", fmt.Errorf("%q is no name of a host: %w", at.Hostname(), err)
	}
	if local := host == "localhost" || strings.HasSuffix(host, ".localhost"); at.Scheme != "https" && (at.Scheme != "http" || !local) {
		return "", errors.New("want https://: without TLS browsers use no passkeys, and others could read what is signed in with")
	}
	port := at.Port()
	if n, err := strconv.ParseUint(port, 10, 16); port != "" && (err != nil || n == 0) {
		return "", errors.New("want a port from 1 to 65535, or none")
	}
	if port == "" || port == map[string]string{"https": "443", "http": "80"}[at.Scheme] {
		return at.Scheme + "://" + host, nil
	}
	return at.Scheme + "://" + net.JoinHostPort(host, port), nil
}
