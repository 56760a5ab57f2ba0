package owner

import (
	"cmp"
	"errors"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// userRotateCmd replaces a user's key. The user keeps their identity, tasks and effects.
type userRotateCmd struct {
	userArgs
	Grace     time.Duration `placeholder:"24h" help:"How long the previous key stays valid (default: it is revoked immediately)."`
	PublicKey string        `placeholder:"KEY" help:"Public key of a key pair generated elsewhere (default: generate a new key in keys/)."`
	attributionFlags
}

// Help is called by kong.
func (*userRotateCmd) Help() string { return view.NATSContextHelp }

// Run implements the command.
func (c *userRotateCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	if c.Grace < 0 {
		return clierr.Usage("--grace must not be negative", "specify how long the previous key should stay valid, such as 24h")
	}
	var until events.Instant
	if c.Grace > 0 {
		until = events.InstantOf(e.Now().Add(c.Grace))
	}
	change, err := c.beginChange(e, h)
	if err != nil {
		return err
	}
	defer change.End()
	r, err := h.RotateUntil(events.Tenant(c.Tenant), events.Principal(c.Name), c.PublicKey, until)
	if errors.Is(err, home.ErrUnknownUser) {
		return cli.ExplainUnknownUser(err, c.Name)
	}
	if err != nil {
		return err
	}
	node, known, err := applyUser(e, h, change, home.Request{User: events.ActorOf(r.User.Tenant, r.User.Principal), OnlyKey: true}, false)
	switch {
	case err != nil && isUserListOutdated(h, node):
		return newRollbackError(err, r.Undo())
	case err != nil && node.Refused != "" && node.Waits:
		return clierr.Hint(errors.Join(err, r.Undo()), "the user's key is unchanged; first run effectd ledger confirm-place, which needs no user's key, "+
			"or stop the node; then repeat this command")
	case err != nil && node.Refused != "":
		return clierr.Hint(errors.Join(err, r.Undo()), "the user's key is unchanged; fix the error, then retry")
	case err != nil:
		return clierr.Hint(err, "both the old and the new key are kept in %s until the node reloads %s; to reload the node, run: effectd policy apply", h.KeysDir(), h.UsersFile())
	}
	if err := r.Finish(); err != nil {
		return err
	}
	defer view.NoteNodeContexts(e, h, r.User) // also if an external server has yet to accept the key
	if node.External && r.KeyFile != "" {
		if err := checkUserCanConnect(h, r.User); err != nil {
			return err
		}
	}
	e.Show(struct {
		events.User
		KeyFile string `json:"key_file,omitzero"`
		Known   bool   `json:"known"`
	}{r.User, r.KeyFile, known}, func(p *cli.Page) {
		p.Field("user", string(events.ActorOf(r.User.Tenant, r.User.Principal)))
		p.Field("key", cmp.Or(r.KeyFile, r.User.PublicKey))
		switch {
		case !known:
			p.Field("status", "takes effect when the node next starts")
		case until != 0:
			p.Field("status", "the running node accepts both keys until "+display.Time(until))
		default:
			p.Field("status", "the running node rejects the previous key")
		}
	})
	return nil
}
