package main

import (
	"cmp"
	"errors"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// userRotateCmd changes the key of a principal, who keeps what it has.
type userRotateCmd struct {
	data
	Name      string        `arg:"" help:"Name of the user."`
	Tenant    string        `default:"main" placeholder:"NAME" help:"Its tenant (default: ${default})."`
	Grace     time.Duration `placeholder:"24h" help:"How long the former key is good beside the new one (default: not at all)."`
	PublicKey string        `placeholder:"KEY" help:"The public half of a key that was made elsewhere (default: a fresh key is made in keys/)."`
}

// Run implements the command.
func (c *userRotateCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	if c.Grace < 0 {
		return clierr.Usage("--grace is negative", "name how long both keys are good, such as 24h")
	}
	var until events.Instant
	if c.Grace > 0 {
		until = events.InstantOf(e.now().Add(c.Grace))
	}
	r, err := h.RotateUntil(events.Tenant(c.Tenant), events.Principal(c.Name), c.PublicKey, until)
	if errors.Is(err, home.ErrUnknownUser) {
		return clierr.Hint(err, "see who there is: effectd user list")
	}
	if err != nil {
		return err
	}
	node, known, err := e.reloadedUsers(h)
	switch {
	case err != nil && usersOutdated(h):
		return notChanged(err, r.Undo())
	case err != nil && node.Refused != "":
		return clierr.Hint(errors.Join(err, r.Undo()), "the user has its former key; correct what is wrong, and do it again")
	case err != nil:
		return clierr.Hint(err, "both keys are in %s until the node has loaded %s: effectd policy apply", h.KeysDir(), h.UsersFile())
	}
	if err := r.Finish(); err != nil {
		return err
	}
	if node.External && r.KeyFile != "" {
		if err := letsIn(h, r.User); err != nil {
			return err
		}
	}
	e.show(struct {
		events.User
		KeyFile string `json:"key_file,omitzero"`
		Known   bool   `json:"known"`
	}{r.User, r.KeyFile, known}, func(p *page) {
		p.field("user", string(events.ActorOf(r.User.Tenant, r.User.Principal)))
		p.field("key", cmp.Or(r.KeyFile, r.User.PublicKey))
		switch {
		case !known:
			p.field("known", "from the next effectd serve on")
		case until != 0:
			p.field("known", "the running node takes both keys until "+clockTime(until))
		default:
			p.field("known", "the running node refuses the former key")
		}
	})
	return nil
}
