package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// findLedger returns the identity to connect with. With --start, it starts the data directory's node
// unless one is running, and also returns a function that does so again.
func (c *MCPCmd) findLedger(e *cli.Env) (who connect.Identity, restart func(context.Context) error, err error) {
	if !c.Start && c.Entry != "" {
		return who, nil, clierr.Usage("--entry requires --start", "effectd mcp --help")
	}
	if !c.Start {
		who, err = c.Identity(events.RoleProducer)
		return who, nil, err
	}
	if c.NATS != "" || givenList(e, "api-url", nil) != nil {
		return who, nil, clierr.Usage("--start starts a local node, so it cannot be used with --nats, --nats-context or --api-url", "specify the ledger with --data DIR")
	}
	h, err := home.Open(c.Data, "")
	if err != nil {
		return who, nil, err
	}
	if err := c.checkEntry(e, h); err != nil {
		return who, nil, err
	}
	node := background.Node{Home: h, Warn: e.Note}
	info, err := node.Start(e.Ctx)
	if err != nil {
		return who, nil, err
	}
	t := c.Resolver()
	t.API = (connect.API{})
	if c.APITokenFile != "" {
		t.API = connect.API{URL: connect.LocalAPIURL(info), TokenFile: c.APITokenFile, Data: h.Dir()}
		if t.API.URL == "" {
			return who, nil, clierr.Hint(errors.New("the running node does not serve the HTTP API"), "restart the node without --console off")
		}
	}
	who, err = t.Identity(events.RoleProducer)
	return who, func(ctx context.Context) error {
		_, err := node.Start(ctx)
		return err
	}, err
}

// checkEntry refuses an entry of an earlier ledger in the same directory, whose names may now
// belong to another project's user and server. It also refuses an entry in another checkout.
func (c *MCPCmd) checkEntry(e *cli.Env, h *home.Home) error {
	if c.Entry == "" {
		return nil
	}
	records, err := wrap.ReadRecords(h)
	if err != nil {
		return err
	}
	if !records.Has(c.Entry) {
		return clierr.Hint(fmt.Errorf("this entry was wrapped with another ledger than the one in %s", h.Dir()),
			"put that ledger back, or replace the entry with the server's own settings and run effectd wrap again")
	}
	dir, err := filepath.Abs(e.ResolvePath("."))
	if err != nil {
		return err
	}
	if file, wrappedIn := records.FindOtherCheckout(c.Entry, dir, e.Getenv("HOME")); file != "" {
		return clierr.Hint(fmt.Errorf("this entry is in %s, but was wrapped in %s, so its server would read and change that folder", file, wrappedIn),
			"run effectd wrap %s --write, and restart your MCP client; if the file is a symbolic link, replace it with a copy first", hint.Quote(file))
	}
	return nil
}
