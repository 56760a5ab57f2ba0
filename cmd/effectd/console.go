package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// consoleCmd prints a link that signs a user in to the web console, once.
type consoleCmd struct {
	data
	As     string `group:"where" placeholder:"USER" help:"Sign in as this user: NAME or TENANT/NAME (default: the operator; with --nkey the file's name)."`
	URL    string `group:"where" name:"url" placeholder:"URL" help:"Sign in to the console at this address instead; needs --nkey."`
	NKey   string `group:"where" name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed of the user."`
	TLSCA  string `group:"where" name:"tls-ca" placeholder:"FILE" type:"existingfile" help:"PEM file to trust the console's certificate by (default: the running node's own, or what the system trusts)."`
	NoOpen bool   `help:"Print the link only; else a desktop opens it."`
}

// consoleLink is what the command answers.
type consoleLink struct {
	URL  string       `json:"url"` // it signs in once, within a minute
	User events.Actor `json:"user"`
}

// Run implements the command.
func (c *consoleCmd) Run(e *env) error {
	who, at, public, err := c.where()
	if err != nil {
		return err
	}
	user := events.ActorOf(who.Tenant, who.Principal)
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: who.Trust}}
	defer client.CloseIdleConnections()
	url, err := console.Link(e.ctx, client, at, user, func(text string) (policy.Signed, error) { return who.Sign(text) })
	if err != nil {
		return fmt.Errorf("%s as %s: %w", at, user, err)
	}
	path := strings.TrimPrefix(url, at)
	url = public + path
	if !c.NoOpen && !e.json && terminal(e.in) {
		e.browse(url)
	}
	e.show(consoleLink{URL: url, User: user}, func(p *page) { p.line(url) })
	e.note("It signs in as %s, once, within a minute.", user)
	if public != at {
		e.note("Where that address does not answer, the machine of the node has it on %s%s", at, path)
	}
	return nil
}

// where is who signs in to which console: the address at which it is asked, and the one that people open.
func (c *consoleCmd) where() (who connect.Identity, at, public string, err error) {
	t := target{data: c.data, As: c.As, NKey: c.NKey, TLSCA: c.TLSCA}
	if (c.URL == "") != (c.NKey == "") {
		return who, "", "", clierr.Usage("--url and --nkey go together", "or name a data directory: --data DIR")
	}
	if c.URL != "" {
		t.NATS = c.URL // it is not asked: the console is
		who, err = t.identity(events.RoleOperator)
		at = strings.TrimSuffix(c.URL, "/")
		return who, at, at, err
	}
	if who, err = t.identity(events.RoleOperator); err != nil {
		return who, "", "", err
	}
	h, err := home.Open(c.Data, "")
	if err != nil {
		return who, "", "", err
	}
	node, err := connect.Node(h)
	if err == nil && node.Console == "" {
		err = clierr.Hint(errors.New("this node serves no console"), "start it with --console 127.0.0.1:8222")
	}
	return who, cmp.Or(node.LocalURL, node.Console), node.Console, err
}

// browse opens a page on a desktop. Where there is none, the link is printed all the same.
func (e *env) browse(url string) {
	open := "xdg-open"
	if runtime.GOOS == "darwin" {
		open = "open"
	} else if e.getenv("DISPLAY") == "" && e.getenv("WAYLAND_DISPLAY") == "" {
		return
	}
	if cmd := exec.Command(open, url); cmd.Start() == nil {
		go func() { _ = cmd.Wait() }()
	}
}
