package trust

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/site"
)

// Commands formats the commands that act on one data directory.
type Commands struct {
	dir     string
	recover []string
}

// NewCommands returns the commands for a directory, with the flags that it was opened with.
func NewCommands(d *site.Directory) Commands {
	o, args := d.Options, []string{"effectd", "recover", "--data", d.Home.Dir()}
	add := func(flag, value, implied string) {
		if value != "" && value != implied {
			args = append(args, flag, value)
		}
	}
	add("--config", o.Config, o.Data)
	add("--anchor", o.Anchor, d.Home.AnchorDir())
	if o.NATSURL != "" {
		add("--nats", o.NATSURL, "")
		add("--nkey", o.NKeyFile, o.NATS.Creds)
		add("--creds", o.NATS.Creds, "")
		add("--tls-ca", o.NATS.CA, "")
		add("--tls-cert", o.NATS.Cert, "")
		add("--tls-key", o.NATS.Key, "")
		add("--js-domain", o.NATS.Domain, "")
	}
	return Commands{dir: d.Home.Dir(), recover: args}
}

// Recover returns "effectd recover" with further flags.
func (c Commands) Recover(flags ...string) string { return quote(slices.Concat(c.recover, flags)) }

// Ledger returns a subcommand of "effectd ledger".
func (c Commands) Ledger(args ...string) string {
	return quote(slices.Concat([]string{"effectd", "ledger"}, args, []string{"--data", c.dir}))
}

func quote(args []string) string {
	for i := range args {
		args[i] = words.ShellWord(args[i])
	}
	return strings.Join(args, " ")
}
