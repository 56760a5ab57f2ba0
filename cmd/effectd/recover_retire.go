package main

import (
	"log/slog"

	"github.com/effectd/effectd/embedded"
)

// retire implements --fork retire.
func (c *recoverCmd) retire(e *env, bars *progress) error {
	flags := nodeFlags{dataDirFlag: c.dataDirFlag, Config: c.Config, Anchor: c.Anchor, NATS: c.NATS, NKey: c.NKey, natsFlags: c.natsFlags}
	opts, err := flags.options(e, slog.New(slog.DiscardHandler), bars)
	if err != nil {
		return err
	}
	if opts.Backup, err = e.backupFromEnvironment(); err != nil {
		return err
	}
	r, err := embedded.RetireFork(e.ctx, opts)
	if err != nil {
		return err
	}
	e.show(r, func(p *page) {
		p.line("This copy is retired. Its log can still be read, but its node will not start again.")
		p.line("It made " + formatCount(r.Sends, "send", "sends") + " after the histories parted at entry " + formatNumber(int64(r.Shared)) + ".")
		if r.KeysDiscarded {
			p.line("This copy never logged the keys that you passed to it with --already-sent. Pass them to the other copy too, before you direct any producer to it.")
		}
		if len(r.Lists) > 0 {
			p.line("If those sends were real, the other copy could repeat them. Before you direct any producer to it, copy these files to its machine, and run there:")
		}
		for _, l := range r.Lists {
			p.line("  effectd ledger confirm-place --allow " + string(l.Operation) + " --already-sent " + shellQuote(l.File))
		}
	})
	return nil
}
