package home

import (
	"errors"
	"net"
	"net/url"
	"path/filepath"
	"strings"
)

// OIDCConfig configures single sign-on for the console. The zero value disables it.
type OIDCConfig struct {
	// Issuer is the OpenID provider for single sign-on, exactly as it names itself. See
	// docs/guides/console.md#single-sign-on.
	// Values: `https` URL, or `http` on loopback.
	Issuer string `yaml:"issuer"`
	// ClientID is the client ID that the provider issued for the console.
	ClientID string `yaml:"client_id"`
	// ClientSecret is the name of a secret in the environment or in `secrets/`. If there is no such
	// secret, the text itself is the client secret.
	ClientSecret string `yaml:"client_secret"`
	// Required turns off every other way to sign in, except `effectd console` on the node's
	// machine. See docs/guides/console.md#require-single-sign-on.
	Required bool `yaml:"required"`
	// TrustEmail accepts an email address that comes without the claim `email_verified`. See
	// docs/guides/console.md#who-is-accepted.
	TrustEmail bool `yaml:"trust_email"`
}

func (c OIDCConfig) validate() (errs []error) {
	if c == (OIDCConfig{}) {
		return nil
	}
	if !IsSecureURL(c.Issuer) || strings.ContainsAny(c.Issuer, "?#") {
		errs = append(errs, errors.New("console.oidc.issuer: must be the provider's https:// URL without a query, such as https://accounts.google.com"))
	}
	if c.ClientID == "" || c.ClientSecret == "" {
		errs = append(errs, errors.New("console.oidc: \"client_id\" and \"client_secret\" are required; the provider issues them when you register the console"))
	}
	return errs
}

// IsSecureURL reports whether a URL has no credentials, and uses either TLS or a loopback address.
func IsSecureURL(address string) bool {
	at, err := url.Parse(address)
	if err != nil || at.Host == "" || at.User != nil {
		return false
	}
	return at.Scheme == "https" || at.Scheme == "http" && (at.Hostname() == "localhost" || net.ParseIP(at.Hostname()).IsLoopback())
}

// ConsoleTokenFile returns the path of the token with which `effectd console` proves that it runs on
// the node's machine. The node creates the file if single sign-on is required.
func (h *Home) ConsoleTokenFile() string { return filepath.Join(h.dir, "console.token") }
