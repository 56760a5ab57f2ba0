package agent

import (
	"context"
	"errors"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// findLedger returns the identity to connect with. With --start, it starts the data directory's node
// unless one is running, and also returns a function that does so again.
func (c *MCPCmd) findLedger(e *cli.Env) (who connect.Identity, restart func(context.Context) error, err error) {
	if !c.Start {
		who, err = c.Identity(events.RoleProducer)
		return who, nil, err
	}
	if c.NATS != "" || slices.ContainsFunc(e.Command.Flags, func(f *kong.Flag) bool { return f.Name == "api-url" && f.Set }) {
		return who, nil, clierr.Usage("--start starts a local node, so it cannot be used with --nats, --nats-context or --api-url", "specify the ledger with --data DIR")
	}
	h, err := home.Open(c.Data, "")
	if err != nil {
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
