package main

import (
	"cmp"
	"errors"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// keysCmd are the commands about the keys of the ledger itself.
type keysCmd struct {
	Show   keysShowCmd   `cmd:"" default:"withargs" help:"Print the public keys of the ledger and its users."`
	Rotate keysRotateCmd `cmd:"" help:"Put another key in the place of one of the ledger's own; what the former one signed or sealed stays good."`
}

// keysShowCmd shows public keys; no seed ever.
type keysShowCmd struct {
	data
	Ledger bool `help:"Print the ledger's public key alone: what an auditor needs."`
}

// publicKeys is the answer for programs.
type publicKeys struct {
	Ledger string        `json:"ledger"`           // checks signed heads, receipts and passports; empty: none here
	Former []string      `json:"former,omitempty"` // check what was signed before it took their place
	Users  []events.User `json:"users"`
}

// Run implements the command.
func (c *keysShowCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	var keys publicKeys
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
		return clierr.Hint(err, "this node joined the ledger: ask on the one that init made, or copy its file")
	case c.Ledger:
		return clierr.Hint(err, "it is made when the node starts for the first time: effectd serve")
	}
	if c.Ledger {
		e.show(keys.Ledger, func(p *page) { p.line(keys.Ledger) })
		return nil
	}
	if keys.Users, err = h.Users(); err != nil {
		return err
	}
	e.show(keys, func(p *page) {
		p.row("KEY OF", "ROLE", "PUBLIC KEY")
		p.row("the ledger", "signs heads", cmp.Or(keys.Ledger, "none here"))
		for _, former := range keys.Former {
			p.row("the ledger", "signed heads", former)
		}
		for _, u := range keys.Users {
			p.row(string(events.ActorOf(u.Tenant, u.Principal)), string(u.Role), u.PublicKey)
		}
	})
	return nil
}
