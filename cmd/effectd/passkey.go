package main

import (
	"cmp"
	"errors"
	"fmt"
	"os/user"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// userInviteCmd lets a user register a passkey.
type userInviteCmd struct {
	data
	Name   string `arg:"" help:"Name of the user: an approver or operator."`
	Tenant string `default:"main" placeholder:"NAME" help:"Its tenant (default: ${default})."`
}

// Run implements the command.
func (c *userInviteCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	if !h.HoldsFiles() {
		return clierr.Hint(fmt.Errorf("%s: the table of users is in the directory of another node", h.Dir()), "invite there: whoever is invited opens the console of that node")
	}
	u, err := named(h, events.Tenant(c.Tenant), events.Principal(c.Name))
	if err != nil {
		return err
	}
	who := events.ActorOf(u.Tenant, u.Principal)
	if !aggregate.Signs(u.Role) {
		return clierr.Hint(fmt.Errorf("%s is a %s, who signs nothing", who, u.Role), "invite an approver or an operator: effectd user list")
	}
	node, err := connect.Node(h)
	if err != nil {
		return err
	}
	if node.Console == "" {
		return clierr.Hint(errors.New("this node serves no console, and a passkey is registered there"), "start it with --console 127.0.0.1:8222")
	}
	until := events.InstantOf(e.now().Add(home.InvitationLife))
	secret, err := h.Invite(home.Invitation{User: who, PublicKey: u.PublicKey, InvitedBy: inviter(), Until: until})
	if err != nil {
		return err
	}
	url := node.Console + "/invitations/" + secret
	e.show(struct {
		URL   string         `json:"url"` // it registers one passkey, once
		User  events.Actor   `json:"user"`
		Until events.Instant `json:"until"`
	}{url, who, until}, func(p *page) { p.line(url) })
	e.note("Give it to %s alone: whoever opens it within an hour registers a passkey that signs as %s.", who, who)
	return nil
}

// inviter names who runs the command, as the system knows them.
func inviter() string {
	u, err := user.Current()
	if err != nil {
		return "the owner of the data directory"
	}
	return u.Username
}

// named is a user of the data directory.
func named(h *home.Home, tenant events.Tenant, name events.Principal) (events.User, error) {
	users, err := h.Users()
	if err != nil {
		return events.User{}, err
	}
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == tenant && u.Principal == name })
	if i < 0 {
		return events.User{}, clierr.Hint(fmt.Errorf("%s/%s: %w", tenant, name, home.ErrUnknownUser), "see who there is: effectd user list")
	}
	return users[i], nil
}

// userRemovePasskeyCmd takes a passkey away, as of a phone that was lost.
type userRemovePasskeyCmd struct {
	data
	Name   string `arg:"" help:"Name of the user."`
	ID     string `arg:"" optional:"" help:"Id of the passkey, or how it begins (default: list them)."`
	Tenant string `default:"main" placeholder:"NAME" help:"Its tenant (default: ${default})."`
}

// Run implements the command.
func (c *userRemovePasskeyCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	node, err := connect.Node(h)
	if err != nil {
		return err
	}
	who := events.ActorOf(events.Tenant(c.Tenant), events.Principal(c.Name))
	if c.ID == "" {
		return listPasskeys(e, who, node.Passkeys[who])
	}
	found := slices.DeleteFunc(slices.Clone(node.Passkeys[who]), func(p events.Passkey) bool { return !strings.HasPrefix(p.ID, c.ID) })
	if len(found) != 1 {
		return clierr.Hint(fmt.Errorf("%s has %d passkeys whose id begins with %s", who, len(found), c.ID), "see which there are: effectd user remove-passkey %s", c.Name)
	}
	if err := h.LosePasskey(home.LostPasskey{User: who, ID: found[0].ID}); err != nil {
		return err
	}
	if _, err = e.reloaded(h, func(r nodefile.Info) bool {
		return !slices.ContainsFunc(r.Passkeys[who], func(p events.Passkey) bool { return p.ID == found[0].ID })
	}); err != nil {
		return clierr.Hint(err, "the passkey is removed as soon as the node can: correct what is wrong, then: effectd policy apply")
	}
	e.show(struct {
		Removed string       `json:"removed"`
		User    events.Actor `json:"user"`
	}{found[0].ID, who}, func(p *page) {
		p.field("removed", found[0].ID)
		p.field("user", string(who))
		p.field("known", "the running node refuses it, and sends nothing more that it approved")
	})
	return nil
}

func listPasskeys(e *env, who events.Actor, has []events.Passkey) error {
	if e.json {
		for _, p := range has {
			e.object(p)
		}
		return nil
	}
	if len(has) == 0 {
		e.note("%s has no passkey.", who)
		return nil
	}
	e.page(func(p *page) {
		p.row("PASSKEY", "ADDED", "SIGNS ON", "INVITED BY")
		for _, k := range has {
			p.row(k.ID, when(k.AddedAt, e.now()), k.Origin, cmp.Or(k.InvitedBy, "-"))
		}
	})
	return nil
}
