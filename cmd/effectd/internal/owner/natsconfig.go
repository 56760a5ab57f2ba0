package owner

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// NATSConfigCmd prints the configuration that makes an external server enforce the same permissions
// as the embedded server.
type NATSConfigCmd struct {
	cli.DataDirFlag
	Config string `placeholder:"DIR" type:"existingdir" help:"Directory that contains the settings and, optionally, users.yaml (default: the running node's, or the data directory)."`
	NKey   string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the ledger's nkey seed (default: the running node's, or keys/ledger.nk, which is generated for a new ledger)."`
	From   string `placeholder:"URL" type:"location" help:"First restore the keys and configuration files into an empty data directory, from the directory or s3:// URL of a continuous backup. Once the servers are running, restore the log with \"effectd recover --from URL --nats\"."`
	Store  string `placeholder:"DIR" help:"Directory in which the NATS server stores its streams. If omitted, the server uses the system's temporary directory."`
	Stream bool   `help:"Print the configuration of the log stream instead of the server configuration. You can use this output to create the stream yourself; otherwise, \"effectd init\" creates it."`

	AccountsOnly bool   `xor:"output" help:"Print only effectd's two accounts, so that you can add them to the \"accounts\" block of an existing configuration. If your application is not in a named account, move it into one first, or it loses access to its streams."`
	NSC          bool   `name:"nsc" xor:"output" help:"Print a shell script of nsc commands, for servers in operator mode. The script also writes the credentials files."`
	Account      string `placeholder:"NAME" help:"Name of the account that contains the streams (default: EFFECTD)."`
	UsersAccount string `placeholder:"NAME" help:"Name of the account that contains the users (default: the --account name with the suffix _USERS)."`
	JSDomain     string `name:"js-domain" placeholder:"NAME" help:"JetStream domain of the NATS servers. Required if any node or command uses --js-domain."`
}

// repeatFlagsReminder follows a suggestion to run nats-config again.
const repeatFlagsReminder = "(add the flags that you used before, such as --store)"

func (c *NATSConfigCmd) accounts() natsserver.Accounts {
	return natsserver.Accounts{Ledger: c.Account, Users: c.UsersAccount, Domain: c.JSDomain}
}

// Validate checks that the account and domain names are valid, and rejects any flags that would
// have no effect on the selected kind of output. It is called by kong.
func (c *NATSConfigCmd) Validate() error {
	if (c.AccountsOnly || c.NSC) && (c.Store != "" || c.Stream) {
		return clierr.Usage("--store and --stream cannot be used with --accounts-only or --nsc", "")
	}
	if err := c.accounts().Validate(); err != nil {
		return clierr.Usage(err.Error(), "")
	}
	return nil
}

// Run implements the command.
func (c *NATSConfigCmd) Run(e *cli.Env) error {
	if c.From != "" {
		if err := c.restoreFiles(e); err != nil {
			return err
		}
	}
	h, err := c.openOrPrepare(e)
	if err != nil {
		return err
	}
	if c.Stream {
		return c.printStreamConfig(e, h)
	}
	text, warnings, err := c.buildServerConfig(e, h)
	if err != nil {
		return err
	}
	for _, w := range warnings {
		e.Note("warning: %s", w)
	}
	e.Show(struct {
		Config   string   `json:"config"`
		Warnings []string `json:"warnings,omitempty"`
	}{text, warnings}, func(*cli.Page) { e.Printf("%s", strings.TrimSuffix(text, "\n")) })
	return nil
}

// openOrPrepare opens the data directory. If there is no ledger yet, it creates the keys of one.
func (c *NATSConfigCmd) openOrPrepare(e *cli.Env) (*home.Home, error) {
	h, err := (&policyFileFlags{c.DataDirFlag, c.Config}).openHome()
	switch {
	case errors.Is(err, home.ErrUnfinished):
		if h, err = home.OpenBegun(c.Data); err != nil || c.Config != "" {
			h, err = offline.PrepareKeys(c.Data, c.Config)
		}
	case !errors.Is(err, home.ErrNotLedger):
		return h, err
	default:
		if h, err = home.OpenKeys(c.Data); !errors.Is(err, home.ErrNotLedger) {
			return h, err
		}
		h, err = offline.PrepareKeys(c.Data, c.Config)
	}
	if err == nil {
		_, _ = fmt.Fprintf(e.Err, "%s has no ledger, so this configuration is for a new ledger, whose keys are now in %s. If you meant an "+
			"existing ledger, do not load it, and check --data.\n", c.Data, h.KeysDir())
	}
	return h, err
}

func (c *NATSConfigCmd) restoreFiles(e *cli.Env) error {
	rootKeys, err := home.ReadRootKeys(e.Getenv)
	if err == nil {
		err = offline.RestoreFiles(e.Ctx, embedded.Options{Data: c.Data, RootKeys: rootKeys}, c.From)
	}
	if errors.Is(err, home.ErrExists) {
		return clierr.Hint(err, "nothing was changed; specify an empty directory with --data, or omit --from to configure the servers for that ledger")
	}
	return err
}

// buildServerConfig returns the NATS server configuration for accounts, users and permissions. The
// warnings say whom it may lock out.
func (c *NATSConfigCmd) buildServerConfig(e *cli.Env, h *home.Home) (text string, warnings []string, err error) {
	file := cmp.Or(c.NKey, connect.LedgerKeyFile(h))
	if file == "" {
		if file, err = h.LedgerKeyFile(); err != nil {
			return "", nil, err
		}
		if isOnExternalServer(h) {
			warnings = append(warnings, "generated "+file+", so the configuration locks out nodes that use another key; to keep their key, "+
				"delete that file and pass --nkey FILE")
		}
	}
	l, err := h.ServerLayout(file)
	if err != nil {
		return "", nil, err
	}
	list, err := readUserList(e, h, connect.Server{NKey: cmp.Or(connect.LedgerKeyFile(h), file)})
	if err != nil {
		return "", nil, err
	}
	l.Users = slices.Clone(list.users)
	now := events.InstantOf(e.Now())
	l.StoreDir, l.Accounts = c.Store, c.accounts()
	for i := range l.Users {
		// A user's previous key stays in the user list even after its grace period has ended, so
		// leave it out of the server's configuration here.
		if u := &l.Users[i]; u.FormerUntil <= now {
			u.FormerKey, u.FormerUntil = "", 0
		}
	}
	text, err = c.formatLayout(h, l, file)
	return text, slices.Concat(warnings, findLockedOutUsers(h, list), c.findLockedOutNode(h, l)), err
}

func (c *NATSConfigCmd) formatLayout(h *home.Home, l natsserver.Layout, file string) (text string, err error) {
	switch {
	case c.AccountsOnly:
		return natsserver.AccountsConfig(l)
	case c.NSC:
		var files natsserver.KeyFiles
		if files.Ledger, err = filepath.Abs(file); err == nil {
			files.Users, err = h.KeyFiles(l.Users)
		}
		if err != nil {
			return "", err
		}
		return natsserver.NSCScript(l, h.LedgerID(), files)
	}
	return natsserver.Config(l)
}

func (c *NATSConfigCmd) printStreamConfig(e *cli.Env, h *home.Home) error {
	cfg, err := h.LoadConfig()
	if err != nil {
		return err
	}
	log := eventlog.Config{LedgerID: h.LedgerID(), Replicas: cfg.Replicas, MaxBytes: int64(cfg.Limits.LogBytes), Purgeable: cfg.Archive.Dir != ""}
	text, err := json.MarshalIndent(log.StreamConfig(), "", "  ")
	if err != nil {
		return fmt.Errorf("stream definition: %w", err)
	}
	e.Printf("%s", text)
	return nil
}
