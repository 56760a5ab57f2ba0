package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// An API holds the URL and bearer token for a ledger's HTTP API. If URL is empty, NATS is used
// instead.
type API struct {
	URL       string
	TokenFile string
	Token     string // used if TokenFile is empty
	// FromEnvironment is set if the environment specifies both the URL and the token.
	FromEnvironment bool
	// Data is the directory of the node that serves URL. If it is set, clients follow that node to
	// its new address after a restart.
	Data string
}

// IsRemote reports whether the target identifies the ledger by a URL instead of by its data
// directory.
func (t Target) IsRemote() bool { return t.NATS != "" || t.API.URL != "" }

// resolveTokenIdentity returns the identity of the user who owns the token. The user's key is
// optional, because it is needed only for signing.
func (t Target) resolveTokenIdentity() (Identity, error) {
	switch {
	case t.NATS != "":
		return Identity{}, clierr.Usage("--api-url and --nats cannot be used together", "pass only one of them")
	case t.API.URL == "":
		return Identity{}, clierr.Usage("--api-token-file requires --api-url", "pass --api-url URL, or set EFFECTD_URL")
	case t.API.Token == "" && t.API.TokenFile == "":
		return Identity{}, clierr.Usage("the HTTP API requires a token", "pass --api-token-file FILE, or set EFFECTD_TOKEN; the ledger's "+
			"owner can create a token by running: effectd user token NAME")
	}
	who := Identity{API: t.API, SeedFile: t.NKey}
	c, err := who.dialAPI()
	if err != nil {
		return who, err
	}
	defer c.Close()
	user := c.User()
	tenant, name, _ := strings.Cut(string(user), "/")
	who.Tenant, who.Principal = events.Tenant(tenant), events.Principal(name)
	if t.As != "" && t.As != name && t.As != string(user) {
		return who, clierr.Usage(fmt.Sprintf("the token belongs to %s, not to %s", user, t.As), "omit --as, or use that user's token")
	}
	if h, err := home.Open(t.Data, ""); err == nil && t.NKey == "" {
		// if the key is missing, [Identity.Sign] reports the error later
		who.SeedFile, _ = h.KeyFile(who.Tenant, who.Principal)
	}
	return who, nil
}

func (i Identity) dialAPI() (*client.Client, error) {
	cfg := client.Config{APIURL: i.API.URL, TokenFile: i.API.TokenFile, TLS: i.Trust}
	if cfg.TokenFile == "" {
		cfg.Token = i.API.Token
	}
	if i.API.Data != "" {
		cfg.CurrentAPIURL = func() (string, error) {
			// Another program may have taken the port of a killed node, and must not get the token.
			node, err := nodefile.Read(i.API.Data)
			if err != nil || errors.Is(syscall.Kill(node.PID, 0), syscall.ESRCH) {
				return "", ErrNotRunning
			}
			return LocalAPIURL(node), nil
		}
	}
	return client.Open(context.Background(), cfg) // Open does not connect yet
}

// LocalAPIURL returns the address of a node's HTTP API on this machine, or "" if it has none. The
// console's listener avoids a proxy or a certificate, but may refuse the API if that has its own address.
func LocalAPIURL(node nodefile.Info) string {
	if strings.HasPrefix(node.APIURL, "http://127.0.0.1:") {
		return node.APIURL
	}
	return cmp.Or(node.LocalURL, node.APIURL)
}

// explainAPIError adds a suitable hint to an error from the HTTP API, in cases where the default
// hint would only make sense for a local node.
func (t Target) explainAPIError(role events.Role, err error) error {
	refusal := new(wire.Error)
	errors.As(err, &refusal)
	switch {
	case errors.As(err, new(*clierr.HintError)), errors.As(err, new(*tls.CertificateVerificationError)), errors.Is(err, client.ErrNoAnswer):
		return err
	case refusal.Code == wire.Forbidden && t.API.FromEnvironment:
		return clierr.Hint(err, "this user was selected by the EFFECTD_URL and EFFECTD_TOKEN environment variables. Pass --data DIR to override "+
			"them, or use the token of an authorized user, such as one with the %s role", role)
	case refusal.Code == wire.Forbidden:
		return clierr.Hint(err, "use the token of a user who is allowed to run this command, such as one with the %s role", role)
	case errors.Is(err, client.ErrNeedsNATS):
		return clierr.Hint(err, "connect through the data directory (--data DIR) or through NATS (--nats URL --nkey FILE)")
	case errors.Is(err, client.ErrUnreachable):
		return clierr.Hint(err, "check that a node is running, and that %s matches the \"api_url\" that the node reported at startup", t.API.URL)
	}
	return err
}
