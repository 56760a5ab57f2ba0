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

// ConsoleConfig configures the web console.
type ConsoleConfig struct {
	// URL is the origin at which people open the console. Links start with it, and passkeys are
	// bound to it. See docs/guides/console.md.
	// Values: URL.
	// Default: the node's listen address.
	URL string `yaml:"url"`
	// OIDC configures single sign-on.
	OIDC OIDCConfig `yaml:"oidc"`
}

func (c ConsoleConfig) validate() error {
	if _, err := parseOrigin(c.URL); c.URL != "" && err != nil {
		return fmt.Errorf("console.url: %w", err)
	}
	return nil
}

// withDefaults normalizes the URL to an origin.
func (c ConsoleConfig) withDefaults() ConsoleConfig {
	if origin, err := parseOrigin(c.URL); err == nil {
		c.URL = origin
	}
	return c
}

// parseOrigin returns the origin of a URL as browsers serialize it: lowercase ASCII, without a
// default port. It rejects URLs that cannot be used with passkeys.
func parseOrigin(address string) (string, error) {
	at, err := url.Parse(address)
	if err != nil || at.Host == "" || at.Opaque != "" || at.User != nil {
		return "", errors.New("must be the URL that users open in their browser, such as https://ledger.example.org")
	}
	if at.Path != "" && at.Path != "/" || at.RawQuery != "" || at.Fragment != "" {
		return "", errors.New("must not have a path; configure the proxy to serve the console at the root of a dedicated host name")
	}
	if net.ParseIP(at.Hostname()) != nil {
		return "", errors.New("must use a host name, because browsers do not register passkeys for an IP address")
	}
	host, err := idna.Lookup.ToASCII(at.Hostname())
	if err != nil {
		return "", fmt.Errorf("%q is not a valid host name: %w", at.Hostname(), err)
	}
	if local := host == "localhost" || strings.HasSuffix(host, ".localhost"); at.Scheme != "https" && (at.Scheme != "http" || !local) {
		return "", errors.New("must use https://, because without TLS, browsers disable passkeys and sign-in credentials " +
			"could be intercepted")
	}
	port := at.Port()
	if n, err := strconv.ParseUint(port, 10, 16); port != "" && (err != nil || n == 0) {
		return "", errors.New("the port must be between 1 and 65535")
	}
	if port == "" || port == map[string]string{"https": "443", "http": "80"}[at.Scheme] {
		return at.Scheme + "://" + host, nil
	}
	return at.Scheme + "://" + net.JoinHostPort(host, port), nil
}
