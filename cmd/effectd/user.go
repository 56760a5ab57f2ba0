package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// userCmd are the commands about principals.
type userCmd struct {
	Add           userAddCmd           `cmd:"" help:"Add a user and make its key; a running node knows it at once."`
	Rotate        userRotateCmd        `cmd:"" help:"Give a user another key; it stays the same user, and its former key is refused, at once or after a while."`
	Remove        userRemoveCmd        `cmd:"" help:"Remove a user and its key; a running node refuses it at once."`
	Invite        userInviteCmd        `cmd:"" help:"Make a link by which a user registers a passkey, once and within an hour."`
	RemovePasskey userRemovePasskeyCmd `cmd:"" help:"Remove a passkey, as of a phone that was lost; what it approved and is not sent yet ends."`
	List          userListCmd          `cmd:"" help:"List the users of a data directory."`
}

// userAddCmd adds a row to the table of users and makes its key.
type userAddCmd struct {
	data
	Name       string   `arg:"" help:"Name of the user: a-z 0-9 - _."`
	Role       string   `required:"" enum:"producer,approver,operator,auditor,executor" placeholder:"ROLE" help:"What it may do: ${enum}."`
	Tenant     string   `default:"main" placeholder:"NAME" help:"Its tenant (default: ${default})."`
	Operations []string `placeholder:"NAME" help:"Of an executor: the operations that it serves."`
	Expires    string   `placeholder:"TIME|720h" help:"When the user and its key end by themselves (default: never)."`
	NoLog      bool     `help:"Of an auditor: it reads signed heads, proofs and histories without payloads, and neither log nor feed."`
}

// Run implements the command.
func (c *userAddCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	at, err := moment("expires", c.Expires, e.now(), 1)
	if err != nil {
		return err
	}
	ends, _ := events.ParseInstant(at) // moment has read it; empty is never
	u, file, err := h.AddUser(home.NewUser{ExpiresAt: ends, Tenant: events.Tenant(c.Tenant), Principal: events.Principal(c.Name), Role: events.Role(c.Role), Operations: c.Operations, NoLog: c.NoLog})
	if err != nil {
		return err
	}
	node, known, err := e.reloadedUsers(h)
	if err != nil && usersOutdated(h) {
		return notChanged(err, h.RemoveUser(u.Tenant, u.Principal))
	}
	if err != nil && (c.NoLog || c.Expires != "") && node.Refused != "" { // a log of an earlier format cannot say it
		return errors.Join(err, h.RemoveUser(u.Tenant, u.Principal))
	}
	if err != nil {
		return clierr.Hint(err, "the user is in %s; correct what is wrong and reload the node: effectd policy apply", h.UsersFile())
	}
	if node.External {
		if err := letsIn(h, u); err != nil {
			return err
		}
	}
	e.show(struct {
		events.User
		KeyFile string `json:"key_file"`
		Known   bool   `json:"known"`
	}{u, file, known}, func(p *page) {
		p.field("user", string(events.ActorOf(u.Tenant, u.Principal)))
		p.field("role", string(u.Role))
		p.field("key", file)
		p.field("known", knownWords(known))
	})
	return nil
}

func knownWords(known bool) string {
	if known {
		return "the running node knows it"
	}
	return "from the next effectd serve on"
}

// letsIn connects as a user that the node knows, where a server of the owner's lets
// people in.
func letsIn(h *home.Home, u events.User) error {
	t := target{data: data{h.Dir()}, As: string(events.ActorOf(u.Tenant, u.Principal))}
	who, err := t.identity(u.Role)
	if err != nil {
		return err
	}
	c, err := who.Dial()
	if err == nil {
		c.Close()
	}
	if errors.Is(err, client.ErrDenied) {
		return clierr.Hint(fmt.Errorf("the node knows the user, but its NATS server does not let it in: %w", err),
			"have that server load the configuration again: effectd nats-config --data %s", shellWord(h.Dir()))
	}
	return err
}

// usersOutdated reports whether the running node refused a table because the log has a
// newer one.
func usersOutdated(h *home.Home) bool {
	node, err := connect.Node(h)
	b, unread := h.Basis()
	return err == nil && unread == nil && node.Refused != "" && b.Users.Number < node.UsersRevision
}

func notChanged(refused, undone error) error {
	return clierr.Hint(errors.Join(refused, undone), "nothing was changed: have the log's users in the file first, then do it again: effectd policy fetch")
}

// userRemoveCmd takes a principal out of the table.
type userRemoveCmd struct {
	data
	Name   string `arg:"" help:"Name of the user."`
	Tenant string `default:"main" placeholder:"NAME" help:"Its tenant (default: ${default})."`
}

// Run implements the command.
func (c *userRemoveCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	who := events.ActorOf(events.Tenant(c.Tenant), events.Principal(c.Name))
	gone, err := h.TakeOut(events.Tenant(c.Tenant), events.Principal(c.Name))
	switch {
	case errors.Is(err, home.ErrUnknownUser):
		return clierr.Hint(err, "see who there is: effectd user list")
	case errors.Is(err, home.ErrLastOperator):
		return clierr.Hint(err, "add another one first: effectd user add --role operator --tenant %s NAME", c.Tenant)
	case err != nil:
		return err
	}
	node, known, err := e.reloadedUsers(h)
	if err != nil && usersOutdated(h) {
		return notChanged(err, h.PutBack(gone))
	}
	if deleted := h.DeleteKey(gone); err == nil {
		err = deleted
	}
	if err != nil {
		return clierr.Hint(err, "the user is out of %s, but the node still lets it in: correct what is wrong and reload it: effectd policy apply", h.UsersFile())
	}
	if node.External {
		e.note("The ledger refuses it. Its NATS server still lets it in until it loads the configuration again: effectd nats-config --data %s", shellWord(h.Dir()))
	}
	e.show(struct {
		Removed events.Actor `json:"removed"`
		Known   bool         `json:"known"`
	}{who, known}, func(p *page) {
		p.field("removed", string(who))
		p.field("known", map[bool]string{true: "the running node refuses its key, and sends nothing more that it asked for or approved", false: "from the next effectd serve on"}[known])
	})
	return nil
}

// userListCmd lists the principals of a data directory.
type userListCmd struct{ data }

// Run implements the command.
func (c *userListCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	users, err := h.Users()
	if err != nil {
		return err
	}
	if e.json {
		for _, u := range users {
			e.object(u)
		}
		return nil
	}
	e.page(func(p *page) {
		p.row("USER", "ROLE", "EXPIRES", "OPERATIONS", "PUBLIC KEY")
		for _, u := range users {
			ends := ""
			if u.ExpiresAt != 0 {
				ends = when(u.ExpiresAt, e.now())
			}
			key := u.PublicKey
			if p.width > 0 { // a terminal has no room for it
				key = key[:min(len(key), 12)] + "…"
			}
			p.row(string(events.ActorOf(u.Tenant, u.Principal)), string(u.Role), ends, strings.Join(u.Operations, ", "), key)
		}
	})
	return nil
}
