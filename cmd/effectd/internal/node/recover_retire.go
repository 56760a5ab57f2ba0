package node

import (
	"log/slog"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/base/hint"
)

// retire implements --fork retire.
func (c *RecoverCmd) retire(e *cli.Env, bars *cli.Progress) error {
	flags := nodeFlags{DataDirFlag: c.DataDirFlag, Config: c.Config, Anchor: c.Anchor, NATS: c.NATS, NKey: c.NKey, NATSFlags: c.NATSFlags}
	opts, err := flags.options(e, slog.New(slog.DiscardHandler), bars)
	if err != nil {
		return err
	}
	if opts.Backup, err = e.BackupFromEnvironment(); err != nil {
		return err
	}
	r, err := offline.RetireFork(e.Ctx, opts)
	if err != nil {
		return err
	}
	e.Show(r, func(p *cli.Page) {
		p.Line("This copy is retired. Its log can still be read, but its node will not start again.")
		p.Line("It made " + words.Count(r.Sends, "send", "sends") + " after the histories parted at entry " + words.Number(int64(r.Shared)) + ".")
		if r.KeysDiscarded {
			p.Line("This copy never logged the keys that you passed to it with --already-sent. Pass them to the other copy too, before you direct any producer to it.")
		}
		if len(r.Lists) > 0 {
			p.Line("If those sends were real, the other copy could repeat them. Before you direct any producer to it, copy these files to its machine, and run there:")
		}
		for _, l := range r.Lists {
			p.Line("  effectd ledger confirm-place --allow " + string(l.Operation) + " --already-sent " + hint.Quote(l.File))
		}
	})
	return nil
}
