package node

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// ConsoleCmd prints a single-use sign-in link for the web console.
type ConsoleCmd struct {
	cli.DataDirFlag
	As     string `group:"where" placeholder:"USER" help:"User to sign in as, in the form NAME or TENANT/NAME. The default is the operator. With --nkey, the default is taken from the key file's name."`
	URL    string `group:"where" name:"url" placeholder:"URL" help:"Sign in to the console at this address instead of the local node's console. Requires --nkey."`
	NKey   string `group:"where" name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the user's nkey seed."`
	Creds  string `group:"where" name:"creds" placeholder:"FILE" type:"existingfile" help:"Credentials file that contains the user's seed. Use it instead of --nkey."`
	TLSCA  string `group:"where" name:"tls-ca" placeholder:"FILE" type:"existingfile" help:"PEM file with the CA certificates used to verify the console's certificate (default: the running node's certificate, or the system's root certificates)."`
	NoOpen bool   `help:"Print the link without opening a browser."`
}

// ConsoleLink is the command's JSON output.
type ConsoleLink struct {
	URL  string       `json:"url"` // can be used once, and expires after one minute
	User events.Actor `json:"user"`
}

// Run implements the command.
func (c *ConsoleCmd) Run(e *cli.Env) error {
	who, at, public, err := c.resolveUserAndAddresses()
	if err != nil {
		return err
	}
	user := events.ActorOf(who.Tenant, who.Principal)
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: who.Trust}}
	defer client.CloseIdleConnections()
	url, err := console.Link(e.Ctx, client, at, c.localToken(), user, func(text string) (policy.Signed, error) { return who.Sign(text) })
	if err != nil {
		return fmt.Errorf("sign in to %s as %s: %w", at, user, err)
	}
	path := strings.TrimPrefix(url, at)
	url = public + path
	if !c.NoOpen && !e.JSON && cli.IsTerminal(e.In) {
		workstation.Env(e.Getenv).Browser().Open(url)
	}
	e.Show(ConsoleLink{URL: url, User: user}, func(p *cli.Page) { p.Line(url) })
	e.Note("This link signs you in as %s. It works once and expires in one minute.", user)
	if public != at {
		e.Note("If that address is unreachable, open this link on the node's machine: %s%s", at, path)
	}
	return nil
}

// localToken returns the token that proves access to the node's data directory, or "" if there is
// none. Only a console that requires single sign-on needs it, and that console explains its absence.
func (c *ConsoleCmd) localToken() (token string) {
	if c.URL != "" {
		return ""
	}
	if h, err := home.Open(c.Data, ""); err == nil {
		token, _ = home.ReadSecret(h.ConsoleTokenFile())
	}
	return strings.TrimSpace(token)
}

// resolveUserAndAddresses returns the user's identity, the console address from which to request
// the link, and the public address to print.
func (c *ConsoleCmd) resolveUserAndAddresses() (who connect.Identity, at, public string, err error) {
	t := cli.Target{DataDirFlag: c.DataDirFlag, As: c.As, NKey: cmp.Or(c.NKey, c.Creds), Server: cli.NATSFlags{TLSCA: c.TLSCA}}
	if (c.URL == "") != (t.NKey == "") {
		return who, "", "", clierr.Usage("--url and --nkey must be used together", "pass both, or specify a data directory with --data DIR")
	}
	if c.URL != "" {
		// The command never connects to NATS. The URL is set only so that `t.identity` treats the
		// ledger as remote.
		t.NATS = c.URL
		who, err = t.Identity(events.RoleOperator)
		at = strings.TrimSuffix(c.URL, "/")
		return who, at, at, err
	}
	if who, err = t.Identity(events.RoleOperator); err != nil {
		return who, "", "", err
	}
	h, err := home.Open(c.Data, "")
	if err != nil {
		return who, "", "", err
	}
	node, err := connect.Node(h)
	if err == nil && node.Console == "" {
		err = clierr.Hint(errors.New("the console is disabled on this node"), "restart the node with --console 127.0.0.1:8222")
	}
	return who, cmp.Or(node.LocalURL, node.Console), node.Console, err
}
