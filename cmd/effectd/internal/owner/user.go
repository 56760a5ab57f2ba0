package owner

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/nodefile"
)

// UserCmd groups the subcommands that manage users.
type UserCmd struct {
	Add           userAddCmd           `cmd:"" users:"owner" help:"Add a user and generate their key. A running node applies the change immediately."`
	Rotate        userRotateCmd        `cmd:"" users:"owner" help:"Replace a user's key. The previous key is revoked immediately or after a grace period."`
	Remove        userRemoveCmd        `cmd:"" users:"owner" help:"Remove a user and their key. A running node applies the change immediately."`
	Invite        userInviteCmd        `cmd:"" users:"owner" help:"Create a single-use link that lets a user register a passkey. The link is valid for one hour."`
	RemovePasskey userRemovePasskeyCmd `cmd:"" users:"owner" help:"Remove a passkey, for example after a phone is lost. Unsent effects approved with the passkey are canceled."`
	Token         userTokenCmd         `cmd:"" users:"owner" help:"Create a bearer token for the HTTP API. The token is shown only once."`
	RemoveToken   userRemoveTokenCmd   `cmd:"" users:"owner" help:"Revoke a bearer token. A running node applies the change immediately."`
	List          userListCmd          `cmd:"" users:"owner" help:"List the users."`
}

// userAddCmd adds a user to the user list and generates their key.
type userAddCmd struct {
	cli.DataDirFlag
	Name       string   `arg:"" help:"Name of the user. It can contain lowercase letters, digits, hyphens and underscores."`
	Role       string   `required:"" enum:"producer,approver,operator,auditor,executor" placeholder:"ROLE" help:"Role of the user: ${enum}."`
	Tenant     string   `default:"main" placeholder:"NAME" help:"Tenant of the user (default: ${default})."`
	Operations []string `placeholder:"NAME" help:"Operations that the user is allowed to execute. Applies only to the executor role."`
	Group      []string `placeholder:"NAME" help:"Add the user to this group. A policy can use @approvers to require approval from a group. Repeat the flag to specify multiple groups."`
	Email      string   `placeholder:"ADDRESS" help:"Email address that identifies the user in single sign-on."`
	Expires    string   `placeholder:"TIME|30d" help:"When the user and their key expire, as a time or a duration (default: never)."`
	Log        bool     `xor:"log" help:"Let an auditor outside the tenant main read the log and the feed, which have the unprotected payloads of all tenants."`
	NoLog      bool     `xor:"log" help:"Prevent an auditor from reading the log and the feed. The auditor is limited to signed heads, proofs and effect histories, and cannot see payloads."`
	attributionFlags

	isAlone bool // load only this user, because another command is adding it
}

// Help is called by kong.
func (*userAddCmd) Help() string { return view.NATSContextHelp }

// Run implements the command.
func (c *userAddCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	expiresAt, err := parseExpiry(e, c.Expires)
	if err != nil {
		return err
	}
	change, err := c.beginChange(e, h)
	if err != nil {
		return err
	}
	defer change.End()
	u, file, err := h.AddUser(home.NewUser{ExpiresAt: expiresAt, Tenant: events.Tenant(c.Tenant), Principal: events.Principal(c.Name), Role: events.Role(c.Role), Operations: c.Operations, Groups: c.Group, Email: c.Email, Log: c.Log, NoLog: c.NoLog})
	if err != nil {
		return err
	}
	node, known, err := applyUser(e, h, change, home.Request{User: events.ActorOf(u.Tenant, u.Principal)}, !c.isAlone)
	if err != nil && isUserListOutdated(h, node) {
		return newRollbackError(err, h.RemoveUser(u.Tenant, u.Principal))
	}
	// Older log formats cannot record these settings, so remove the user again if the node refused
	// the change.
	if err != nil && (c.NoLog || c.Expires != "" || len(c.Group) > 0 || c.Email != "") && node.Refused != "" {
		return errors.Join(err, h.RemoveUser(u.Tenant, u.Principal))
	}
	if err != nil {
		return clierr.Hint(err, "the user was added to %s but is not active; fix the error, then reload the node: effectd policy apply", h.UsersFile())
	}
	defer view.NoteNodeContexts(e, h, u) // also if an external server has yet to accept the key
	if node.External {
		if err := checkUserCanConnect(h, u); err != nil {
			return err
		}
	}
	status := "takes effect when the node next starts"
	if known {
		status = "the running node has loaded the user"
	}
	e.Show(struct {
		events.User
		KeyFile string   `json:"key_file"`
		Known   bool     `json:"known"`
		Loaded  []string `json:"loaded,omitempty"`
	}{u, file, known, node.Loaded}, func(p *cli.Page) {
		p.Field("user", string(events.ActorOf(u.Tenant, u.Principal)))
		p.Field("role", string(u.Role))
		if !u.ReadsLog() {
			p.Field("log", "no access, because it has the payloads of all tenants; to grant it, set \"log: true\" in "+h.UsersFile())
		}
		p.Field("groups", strings.Join(u.Groups, ", "))
		p.Field("email", u.Email)
		p.Field("key", file)
		p.Field("status", status)
		printLoaded(p, node.Loaded)
	})
	noteDefaultPolicy(e, u)
	return nil
}

// parseExpiry parses --expires. The result is zero for a user or a token that never expires.
func parseExpiry(e *cli.Env, text string) (events.Instant, error) {
	at, err := cli.ParseTime("expires", text, e.Now(), 1)
	if err != nil || at == "" {
		return 0, err
	}
	e.WarnAboutMinutes("expires", text)
	return events.ParseInstant(at)
}

// checkUserCanConnect checks that a user who has just been added can connect to the external NATS
// server.
func checkUserCanConnect(h *home.Home, u events.User) error {
	t := cli.Target{DataDirFlag: cli.DataDirFlag{Data: h.Dir()}, As: string(events.ActorOf(u.Tenant, u.Principal))}
	who, err := t.Identity(u.Role)
	if err != nil {
		return err
	}
	c, err := who.Dial()
	if err == nil {
		c.Close()
	}
	if who.Settings.Creds != "" && (errors.Is(err, natsconn.ErrNoJWT) || errors.Is(err, client.ErrDenied)) {
		return clierr.Hint(fmt.Errorf("the node has loaded the user, but the user cannot connect yet: %w", err),
			"generate a script with the following command, run the script, then push the users' NATS account with \"nsc push\": effectd "+
				"nats-config --nsc --data %s", hint.Quote(h.Dir()))
	}
	if errors.Is(err, client.ErrDenied) {
		return clierr.Hint(fmt.Errorf("the node has loaded the user, but the NATS server rejects the connection: %w", err),
			"regenerate the NATS server's configuration with the following command, then reload the server: effectd "+
				"nats-config --data %s %s", hint.Quote(h.Dir()), repeatFlagsReminder)
	}
	return err
}

// isUserListOutdated reports whether the running node rejected the user list because the log has a
// newer revision.
func isUserListOutdated(h *home.Home, node nodefile.Info) bool {
	b, err := h.Basis()
	return err == nil && node.Refused != "" && b.Users.Number < node.UsersRevision
}

func newRollbackError(refused, undone error) error {
	return clierr.Hint(errors.Join(refused, undone), "nothing was changed; update the user file from the log, then retry: "+
		"effectd policy fetch")
}

// userRemoveCmd removes a user from the user list.
type userRemoveCmd struct {
	userArgs
	attributionFlags
	cli.YesFlag
}

// confirmRemoval asks on a terminal. Elsewhere, it only warns about approvals that can no longer be
// given.
func (c *userRemoveCmd) confirmRemoval(e *cli.Env, h *home.Home) error {
	users, _ := h.Users() // the removal reports any error, and also an unknown user
	i := slices.IndexFunc(users, func(u events.User) bool { return string(u.Tenant) == c.Tenant && string(u.Principal) == c.Name })
	if i < 0 || !c.Asks(e) && users[i].Role != events.RoleApprover {
		return nil
	}
	r := forecastRemoval(e, h, users, users[i])
	if !c.Asks(e) {
		e.NoteEach("warning: %s", r.warnings)
	}
	return c.Ask(e, "Remove the user?", func(p *cli.Page) { printRemoval(p, users[i], r) })
}

// Run implements the command.
func (c *userRemoveCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	who := events.ActorOf(events.Tenant(c.Tenant), events.Principal(c.Name))
	if err := c.confirmRemoval(e, h); err != nil {
		return err
	}
	change, err := c.beginChange(e, h)
	if err != nil {
		return err
	}
	defer change.End()
	removed, err := h.TakeOut(events.Tenant(c.Tenant), events.Principal(c.Name))
	switch {
	case errors.Is(err, home.ErrUnknownUser):
		return cli.ExplainUnknownUser(err, c.Name)
	case errors.Is(err, home.ErrLastOperator):
		return clierr.Hint(err, "add another operator first: effectd user add --role operator --tenant %s NAME", c.Tenant)
	case err != nil:
		return err
	}
	node, known, err := applyUser(e, h, change, home.Request{User: who}, true)
	if err != nil && isUserListOutdated(h, node) {
		return newRollbackError(err, h.PutBack(removed))
	}
	if deleted := h.DeleteKey(removed); err == nil {
		err = deleted
	}
	if err != nil {
		return clierr.Hint(err, "the user was removed from %s, but can still connect to the node; fix the error, then reload "+
			"the node: effectd policy apply", h.UsersFile())
	}
	if node.Creds != "" {
		e.Note("The ledger rejects this user, but the NATS server still accepts their JWT. To revoke the JWT, generate a script with the following "+
			"command, run the script, then push the users' NATS account: effectd nats-config --nsc --data %s", hint.Quote(h.Dir()))
	} else if node.External {
		e.Note("The ledger rejects this user, but the NATS server still accepts their connections. To block them, regenerate the server's "+
			"configuration with the following command, then reload the server: effectd nats-config --data %s %s", hint.Quote(h.Dir()), repeatFlagsReminder)
	}
	e.Show(struct {
		Removed events.Actor `json:"removed"`
		Known   bool         `json:"known"`
		Loaded  []string     `json:"loaded,omitempty"`
	}{who, known, node.Loaded}, func(p *cli.Page) {
		p.Field("removed", string(who))
		p.Field("status", map[bool]string{true: "the running node rejects the user's key, and will not send any unsent effects " +
			"that the user requested or approved", false: "takes effect when the node next starts"}[known])
		printLoaded(p, node.Loaded)
	})
	return nil
}

// userListCmd lists the users.
type userListCmd struct {
	cli.DataDirFlag
	NATSContexts bool `name:"nats-contexts" help:"Print a \"nats context add\" command for each user whose key is in the directory, ready for sh. A context has the user's inbox prefix, _INBOX.TENANT.USER. Without that prefix, a request gets no reply, but can still take effect."`
}

// Run implements the command.
func (c *userListCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	list, err := readUserList(e, h, connect.Server{})
	if err != nil {
		return err
	}
	if list.unchecked != nil && !errors.Is(list.unchecked, connect.ErrNotRunning) {
		e.Note("warning: %s may be outdated, because the log could not be read: %v", h.UsersFile(), list.unchecked)
	}
	users := list.users
	if c.NATSContexts {
		return printNATSContexts(e, h, users)
	}
	if e.JSON {
		for _, u := range users {
			e.PrintJSON(u)
		}
		return nil
	}
	e.PrintPage(func(p *cli.Page) {
		hasEmails := slices.ContainsFunc(users, func(u events.User) bool { return u.Email != "" })
		row := func(email string, cells ...string) {
			if hasEmails {
				cells = append(cells, email)
			}
			p.Row(cells...)
		}
		row("EMAIL", "USER", "ROLE", "EXPIRES", "OPERATIONS", "PUBLIC KEY")
		for _, u := range users {
			expires := ""
			if u.ExpiresAt != 0 {
				expires = cli.FormatTime(u.ExpiresAt, e.Now())
			}
			key := u.PublicKey
			if p.Width > 0 { // the full key is too wide for a terminal
				key = key[:min(len(key), 12)] + "…"
			}
			role := view.DescribeRole(u)
			if !u.ReadsLog() {
				role += " without the log"
			}
			row(u.Email, string(events.ActorOf(u.Tenant, u.Principal)), role, expires, strings.Join(u.Operations, ", "), key)
		}
	})
	return nil
}
