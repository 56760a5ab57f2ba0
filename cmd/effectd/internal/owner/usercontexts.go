package owner

import (
	"fmt"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// printNATSContexts prints a shell command for each user who can connect with a key of the
// directory.
func printNATSContexts(e *cli.Env, h *home.Home, all []events.User) error {
	server, err := view.FindNATSServer(e, h.Dir())
	if err != nil {
		return err
	}
	if server.URL == "" {
		return clierr.Hint(fmt.Errorf("the address of the NATS server is unknown: %s: %w", h.Dir(), connect.ErrNotRunning),
			"start the node, and repeat this command")
	}
	var users []events.User
	for _, u := range all {
		switch {
		case h.SeedFile(u) == "":
		case u.Expired(events.InstantOf(e.Now())):
			e.Note("note: %s has expired, and is left out", events.ActorOf(u.Tenant, u.Principal))
		default:
			users = append(users, u)
		}
	}
	if len(users) == 0 {
		e.Note("note: %s has no key of a current user", h.KeysDir())
		return nil
	}
	if server.IsAssumed {
		e.Note("note: no node is running, so the contexts assume that it will listen on %s", server.URL)
	}
	for _, c := range view.NATSContexts(e, h, server, users) {
		e.Show(struct {
			User    events.Actor `json:"user"`
			Context string       `json:"context"`
			Command string       `json:"command"`
		}{events.ActorOf(c.User()), c.Name, c.AddCommand()}, func(p *cli.Page) { p.Line(c.AddCommand()) })
	}
	return nil
}
