package home

import (
	"errors"
	"net/url"
	"strings"
)

// APIConfig configures the HTTP API.
type APIConfig struct {
	// URL is the `https://` URL at which clients reach the HTTP API. Without `tls.cert`, it
	// declares that a proxy terminates TLS. See docs/guides/http-api.md#serve-other-machines.
	// Values: URL.
	// Default: the node's listen address.
	URL string `yaml:"url"`
}

func (c APIConfig) validate() error {
	at, err := url.Parse(c.URL)
	if c.URL != "" && (err != nil || at.Scheme != "https" || at.Hostname() == "" || at.User != nil || strings.ContainsAny(c.URL, "?#")) {
		return errors.New("api.url: must be the https:// URL that clients use to reach the API, such as https://ledger.example.org")
	}
	return nil
}

// DeclaresProxy reports whether the configuration specifies a public HTTPS URL for the API or the
// console. If the node does not have a certificate, such a URL implies that a proxy in front of the
// node terminates TLS.
func (c Config) DeclaresProxy() bool {
	return c.API.URL != "" || strings.HasPrefix(c.Console.URL, "https://")
}
