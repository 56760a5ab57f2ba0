package owner

import (
	"cmp"
	"errors"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// KeysCmd groups the subcommands that manage the ledger's keys.
type KeysCmd struct {
	Show   keysShowCmd   `cmd:"" default:"withargs" users:"owner" help:"Print the public keys of the ledger and its users."`
	Rotate keysRotateCmd `cmd:"" users:"owner" help:"Replace one of the ledger's keys. Data that was signed or encrypted with the previous key remains valid."`
}

// keysShowCmd prints public keys. It never prints a seed.
type keysShowCmd struct {
	cli.DataDirFlag
	Ledger bool `help:"Print only the ledger's public key, which auditors need."`
}

// PublicKeys is the command's JSON output.
type PublicKeys struct {
	// Ledger is the public key that verifies heads, receipts and passports. The field is empty if
	// the key is not available on this node.
	Ledger string `json:"ledger"`
	// Former lists the ledger's previous public keys, which are needed to verify signatures that
	// were made before a key rotation.
	Former []string      `json:"former,omitempty"`
	Users  []events.User `json:"users"`
}

// Run implements the command.
func (c *keysShowCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	var keys PublicKeys
	signed, err := h.HeadKeys()
	switch {
	case err == nil:
		keys.Ledger = signed[len(signed)-1].String()
		for _, v := range signed[:len(signed)-1] {
			keys.Former = append(keys.Former, v.String())
		}
	case !errors.Is(err, os.ErrNotExist):
		return err
	case c.Ledger && h.Joined():
		return clierr.Hint(err, "this node joined an existing ledger; run the command on the node where the ledger was "+
			"created, or copy the key file from there")
	case c.Ledger:
		return clierr.Hint(err, "the key is generated the first time that the node starts; to start the node, run: effectd serve")
	}
	if c.Ledger {
		e.Show(keys.Ledger, func(p *cli.Page) { p.Line(keys.Ledger) })
		return nil
	}
	if keys.Users, err = h.Users(); err != nil {
		return err
	}
	if !h.HoldsFiles() {
		e.Note("This node has no user list. To read the users' keys from the log, run: effectd user list")
	}
	e.Show(keys, func(p *cli.Page) {
		p.Row("OWNER", "ROLE", "PUBLIC KEY")
		p.Row("the ledger", "signs heads", cmp.Or(keys.Ledger, "not on this node"))
		for _, former := range keys.Former {
			p.Row("the ledger", "previous key", former)
		}
		for _, u := range keys.Users {
			p.Row(string(events.ActorOf(u.Tenant, u.Principal)), string(u.Role), u.PublicKey)
		}
	})
	return nil
}
