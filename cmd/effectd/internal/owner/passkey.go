package owner

import (
	"cmp"
	"errors"
	"fmt"
	"os/user"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// userInviteCmd creates an invitation link with which a user can register a passkey.
type userInviteCmd struct {
	cli.DataDirFlag
	Name   string `arg:"" help:"Name of an approver, operator or auditor."`
	Tenant string `default:"main" placeholder:"NAME" help:"Tenant that the user belongs to (default: ${default})."`
}

// Run implements the command.
func (c *userInviteCmd) Run(e *cli.Env) error {
	h, err := openWithUserList(c.Data)
	if err != nil {
		return err
	}
	u, err := cli.LookupUser(h, events.Tenant(c.Tenant), events.Principal(c.Name))
	if err != nil {
		return err
	}
	who := events.ActorOf(u.Tenant, u.Principal)
	if !aggregate.CanHavePasskeys(u.Role) {
		return clierr.Hint(fmt.Errorf("%s has the role %s, which cannot sign decisions or have a passkey", who, u.Role), "invite an approver, operator or auditor instead; "+
			"to see each user's role, run: effectd user list")
	}
	node, err := connect.Node(h)
	if err != nil {
		return err
	}
	if node.Console == "" {
		return clierr.Hint(errors.New("cannot register a passkey, because the console is disabled on this node"), "restart the node with --console 127.0.0.1:8222")
	}
	until := events.InstantOf(e.Now().Add(home.InvitationLife))
	secret, err := h.Invite(home.Invitation{User: who, PublicKey: u.PublicKey, InvitedBy: inviterName(), Until: until, SignInOnly: !aggregate.Signs(u.Role)})
	if err != nil {
		return err
	}
	url := node.Console + "/invitations/" + secret
	e.Show(struct {
		URL   string         `json:"url"` // can be used once, to register one passkey
		User  events.Actor   `json:"user"`
		Until events.Instant `json:"until"`
	}{url, who, until}, func(p *cli.Page) { p.Line(url) })
	use := "sign"
	if !aggregate.Signs(u.Role) {
		use = "sign in"
	}
	e.Note("Share this link only with %s. Anyone who opens it within the next hour can register a passkey and use it to %s as %s.", who, use, who)
	return nil
}

// inviterName returns the name of the operating-system user who runs the command.
func inviterName() string {
	u, err := user.Current()
	if err != nil {
		return "the owner of the data directory"
	}
	return u.Username
}

// userRemovePasskeyCmd removes a passkey, for example after a phone was lost.
type userRemovePasskeyCmd struct {
	cli.DataDirFlag
	Name   string `arg:"" help:"Name of the user."`
	ID     string `arg:"" optional:"" help:"Passkey ID, or a unique prefix of it. Put -- before an ID that begins with a hyphen. Omit the ID to list the user's passkeys."`
	Tenant string `default:"main" placeholder:"NAME" help:"Tenant that the user belongs to (default: ${default})."`
	attributionFlags
	cli.YesFlag
}

// Run implements the command.
func (c *userRemovePasskeyCmd) Run(e *cli.Env) error {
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
		return ListPasskeys(e, who, node.Passkeys[who])
	}
	found := slices.DeleteFunc(slices.Clone(node.Passkeys[who]), func(p events.Passkey) bool { return !strings.HasPrefix(p.ID, c.ID) })
	if len(found) != 1 {
		return clierr.Hint(fmt.Errorf("%s has %d passkeys whose ID begins with %s", who, len(found), c.ID), "list the user's passkeys: effectd user "+
			"remove-passkey %s", c.Name)
	}
	if err := c.Ask(e, "Remove the passkey?", func(p *cli.Page) {
		p.Field("removes", "the passkey "+found[0].ID+" of "+string(who)+", added "+cli.FormatTime(found[0].AddedAt, e.Now()))
		p.Field("cancels", "the unsent effects that were approved with it")
	}); err != nil {
		return err
	}
	by, err := c.attribution(e, h)
	if err != nil {
		return err
	}
	if err := h.LosePasskey(home.LostPasskey{User: who, ID: found[0].ID, Attribution: by}); err != nil {
		return err
	}
	if _, err = nodectl.RequestChange(e, h, home.Request{}); err != nil {
		return clierr.Hint(err, "the passkey will be removed at the next successful reload; fix the error, then run effectd policy apply")
	}
	e.Show(struct {
		Removed string       `json:"removed"`
		User    events.Actor `json:"user"`
	}{found[0].ID, who}, func(p *cli.Page) {
		p.Field("removed", found[0].ID)
		p.Field("user", string(who))
		p.Field("status", "the running node rejects this passkey and will not send any unsent effects that were approved with it")
	})
	return nil
}

// ListPasskeys prints a user's passkeys.
func ListPasskeys(e *cli.Env, who events.Actor, has []events.Passkey) error {
	if e.JSON {
		for _, p := range has {
			e.PrintJSON(p)
		}
		return nil
	}
	if len(has) == 0 {
		e.Note("%s does not have any passkeys.", who)
		return nil
	}
	e.PrintPage(func(p *cli.Page) {
		p.Row("PASSKEY", "ADDED", "ORIGIN", "INVITED BY")
		for _, k := range has {
			p.Row(k.ID, cli.FormatTime(k.AddedAt, e.Now()), k.Origin, cmp.Or(k.InvitedBy, "-"))
		}
	})
	if slices.ContainsFunc(has, func(k events.Passkey) bool { return strings.HasPrefix(k.ID, "-") }) {
		e.Note("an ID that begins with a hyphen looks like a flag; to remove that passkey, end the command with: -- ID")
	}
	return nil
}
