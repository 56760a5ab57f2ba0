package home

import (
	"errors"
	"net/url"
	"strings"
)

// APIConfig configures the HTTP API.
type APIConfig struct {
	// URL is the API's public URL (default: the node's listen address). Setting it on a node
	// without a certificate declares that a proxy terminates TLS in front of the node.
	URL string `yaml:"url"`
}

func (c APIConfig) validate() error {
	at, err := url.Parse(c.URL)
	if c.URL != "" && (err != nil || at.Scheme != "https" || at.Hostname() == "" || at.User != nil || strings.ContainsAny(c.URL, "?#")) {
		return errors.New("api.url: must be the https:// URL that clients use to reach the API, such as https://ledger.example.org")
	}
	return nil
}

// DeclaresProxy reports whether the configuration has a public https URL. A node that has no
// certificate can only be reached at such a URL through a proxy that terminates TLS.
func (c Config) DeclaresProxy() bool {
	return c.API.URL != "" || strings.HasPrefix(c.Console.URL, "https://")
}
