package node

import (
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
)

// JoinCmd creates the data directory for an additional node of a ledger.
type JoinCmd struct {
	cli.DataDirFlag
	NATS string `name:"nats" required:"" xor:"server" placeholder:"URL" help:"NATS server that stores the log."`
	NKey string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed that the ledger uses to connect to the --nats server."`
	cli.NATSFlags
	NATSContext string `name:"nats-context" required:"" xor:"server" placeholder:"NAME" help:"Take the server, the ledger's key and the TLS files from this context of the nats tool, instead of from --nats and --nkey."`

	Archive string `placeholder:"DIR" type:"existinglocation" help:"Archive directory on this machine, or an s3:// URL. The value is saved in effectd.yaml. Without this flag, the node reads from the directory recorded in the log, but does not archive entries."`
}

// Run implements the command.
func (c *JoinCmd) Run(e *cli.Env) error {
	if err := c.CheckWithCredentials(c.NATS, c.NKey); err != nil {
		return err
	}
	existing, err := offline.FindExisting(e.Ctx, embedded.InitOptions{Data: c.Data, NATSURL: c.NATS, NKeyFile: c.NKey, NATS: c.Settings()})
	if err != nil {
		return err
	}
	var joined offline.JoinResult
	if existing != nil {
		joined = offline.JoinResult{LedgerID: existing.LedgerID, Data: existing.Data, Checked: existing.Anchored}
	} else {
		bars := cli.NewProgress(e.Err)
		joined, err = offline.Join(e.Ctx, offline.JoinOptions{Data: c.Data, NATSURL: c.NATS, NKeyFile: c.NKey, CA: c.TLSCA, NATS: c.Settings(), Archive: c.Archive, Progress: bars.UpdateBar})
		bars.Close()
	}
	if errors.Is(err, eventlog.ErrUntrusted) {
		return clierr.Hint(err, "the log failed verification, so nothing was created on this machine; for details, run this command on an "+
			"existing node: effectd verify")
	}
	if err != nil {
		return err
	}
	e.Show(struct {
		offline.JoinResult
		Existing bool `json:"existing,omitzero"`
	}{joined, existing != nil}, func(p *cli.Page) {
		p.Field("ledger", joined.LedgerID)
		p.Field("directory", joined.Data)
		p.Field("log checked", "up to "+joined.Checked.String())
		p.Line("")
		if existing != nil {
			p.Line("The directory already belongs to this ledger, so nothing was changed.")
		}
		p.Line("Copy the operations' secrets to " + joined.Data + "/secrets, set EFFECTD_ROOT_KEY as on the other nodes, then run: effectd serve --data " + hint.Quote(joined.Data) + c.FormatFlags(c.NATS, c.NKey))
	})
	return nil
}
