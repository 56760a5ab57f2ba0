package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
)

// updateSpare implements --spare.
func (c *RecoverCmd) updateSpare(e *cli.Env, bars *cli.Progress) error {
	if c.From == "" {
		return clierr.Usage("--spare requires --from with the directory or s3:// URL of a continuous backup", "effectd recover --help")
	}
	if c.AcceptLoss || c.Fork+c.NATS+c.NKey+c.Creds != "" {
		return clierr.Usage("--spare creates no ledger, so it cannot be used with --accept-loss, --fork or a NATS server",
			"leave those flags out to update the spare, or leave out --spare to restore the ledger")
	}
	if logsource.KindOf(c.Data) == logsource.ContinuousBackup {
		return clierr.Usage(c.Data+" is a backup, and a spare needs a directory of its own", "pass another directory to --data")
	}
	r, err := offline.UpdateSpare(e.Ctx, embedded.Options{Data: c.Data, Progress: showProgress(e, bars), Notice: showNotice(e)}, c.From)
	bars.Close()
	if err != nil { // only the text is kept, so that every failure has the same exit code
		return errors.New("the spare was not updated: " + err.Error())
	}
	e.Show(r, func(p *cli.Page) {
		p.Field("ledger", r.LedgerID)
		p.Field("spare", c.Data)
		p.Line(fmt.Sprintf("Audited %s. The spare ends at entry %d, of %s, which is %s old.", words.Count(int64(r.NewEntries), "new entry", "new entries"),
			r.Seq, r.Time.Time().UTC().Format(time.RFC3339), words.Duration(time.Duration(r.AgeMS)*time.Millisecond)))
		if r.Rehashed.Skipped > 0 {
			p.Line(offline.DescribeRehashed(r.Rehashed))
		}
	})
	return nil
}
