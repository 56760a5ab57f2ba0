package owner

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
)

// keysRotateCmd replaces one of the ledger's own keys.
type keysRotateCmd struct {
	cli.DataDirFlag
	Key    string `arg:"" enum:"heads,payloads,ledger" help:"Key to rotate: ${enum}."`
	NKey   string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"Path to the ledger's seed file (default: the running node's, or keys/ledger.nk). Applies only to the \"ledger\" key."`
	Finish bool   `help:"Switch to the new key once the external NATS server has been configured to accept it. Applies only to the \"ledger\" key."`
}

// Run implements the command.
func (c *keysRotateCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	var changed events.KeyChanged
	next := ""
	switch events.LedgerKey(c.Key) {
	case events.KeyOfHeads:
		changed, err = h.RotateHeads()
		next = "give the new public key to your auditors (witnesses switch to it automatically); nodes with the root key fetch the new key, and otherwise copy " + h.HeadKeyFile() + " to each of the other nodes"
	case events.KeyOfPayloads:
		changed, err = h.RotatePayloads()
		next = "without a root key, copy " + h.PayloadKeyFile() + " to each of the other nodes; unless the nodes have both a root key and a backup, also back up that file, which includes the previous keys"
	case events.KeyOfLedger:
		changed, next, err = c.rotateLedgerKey(e, h)
	}
	if errors.Is(err, os.ErrNotExist) {
		return clierr.Hint(err, "run this command on the node that has the key; the node must have been started at least once")
	}
	if err != nil {
		return err
	}
	known, inUse := false, "the next time the node starts"
	if changed.Key == events.KeyOfHeads && h.Elsewhere() {
		inUse = "once this node becomes the leader; until then the leader signs with the previous key"
	}
	if changed.PublicKey != "" && changed.Key != events.KeyOfLedger {
		node, err := nodectl.RequestChange(e, h, home.Request{})
		known = err == nil || node.Refused != "" && !node.Waits
		if !known && !errors.Is(err, connect.ErrNotRunning) {
			return clierr.Hint(err, "the key was rotated, and the node will use it after a restart")
		}
		if known && node.KeyWithheld != "" {
			hint := "the node switches as soon as it can update the keyring; see effectd ledger status"
			if node.Standby {
				hint = "the node switches once it can update the keyring, which in object storage requires that it is the leader; see effectd ledger status"
			}
			return clierr.Hint(fmt.Errorf("the key was rotated, but the node keeps using the previous key, because %s", node.KeyWithheld), "%s", hint)
		}
		if known && node.Standby && changed.Key == events.KeyOfHeads {
			known, inUse = false, "NOT YET: this node is a standby, and the leader still signs with the previous key"
			next = "stop the other nodes until this node becomes the leader. Then " + next
		} else if known {
			inUse = "by the running node"
		}
	}
	e.Show(struct {
		events.KeyChanged
		Known bool   `json:"known"`
		Next  string `json:"next"`
	}{changed, known, next}, func(p *cli.Page) {
		p.Field("key", c.Key)
		p.Field("public", changed.PublicKey)
		p.Field("in use", inUse)
		p.Field("next", p.AddConnectionFlags(next))
	})
	return nil
}

// rotateLedgerKey rotates the key that nodes use to authenticate to NATS. An external server must
// be configured to accept both the old and the new key before the switch.
func (c *keysRotateCmd) rotateLedgerKey(e *cli.Env, h *home.Home) (changed events.KeyChanged, next string, err error) {
	file := cmp.Or(c.NKey, connect.LedgerKeyFile(h))
	if file == "" && h.Elsewhere() { // a generated key would not be the one that the nodes use
		return changed, "", fmt.Errorf("%s: %w", h.Dir(), home.ErrNoLedgerKey)
	}
	if file == "" {
		if file, err = h.LedgerKeyFile(); err != nil {
			return changed, "", err
		}
	}
	left, err := h.StoreMoved()
	if err != nil {
		return changed, "", err
	}
	if _, missing := os.Stat(natsconn.CredsFile(file)); missing == nil {
		defer func() {
			next += `; in operator mode, follow "Rotate the ledger's key" in docs/reference/nats-servers.md`
		}()
	}
	isEmbedded := !h.Elsewhere() && left == nil // the node uses its embedded server
	if c.Finish && !isEmbedded {
		if err := c.checkServerAcceptsKey(e, h, h.NextLedgerKeyFile(file)); err != nil {
			return changed, "", err
		}
	}
	if !c.Finish {
		if err := h.RotateLedgerKey(file); err != nil {
			return changed, "", err
		}
	}
	// The embedded server does not need the key, so its node can store the key at the next start.
	if isStored := storeInKeyring(e, h, h.NextLedgerKeyFile(file)); !isStored && c.Finish && !isEmbedded {
		return changed, "", clierr.Hint(errors.New("the new key is not in the backup's keyring yet"), "nothing was changed; run this "+
			"command while the node is running and effectd ledger status shows no problem with the keyring; with a backup in object "+
			"storage, the node must be the leader")
	}
	if c.Finish || isEmbedded {
		changed, err = h.FinishLedgerKey(file)
		next = "restart the node"
		if !isEmbedded {
			next = fmt.Sprintf("copy %s to the other nodes and restart each node; once all nodes are running again, revoke the previous "+
				"key by reloading the NATS servers with the configuration printed by effectd nats-config %s", file, repeatFlagsReminder)
		}
		return changed, next, err
	}
	changed = events.KeyChanged{Key: events.KeyOfLedger}
	changed.Former, err = home.PublicKeyOf(file)
	return changed, "reload the NATS servers with the configuration printed by effectd nats-config " + repeatFlagsReminder + ", so that they accept both the old and the new key; then run " +
		"effectd keys rotate ledger --finish", err
}

// storeInKeyring makes the running node add the ledger key in a file to its keyring. It returns false
// if the node maintains a keyring that still lacks the key.
func storeInKeyring(e *cli.Env, h *home.Home, file string) bool {
	public, err := home.PublicKeyOf(file)
	if err != nil || !embedded.KeyringLacks(h, public) {
		return true // finishing the rotation reports an unreadable file
	}
	_, _ = nodectl.RequestChange(e, h, home.Request{}) // only the keyring's content matters
	return !embedded.KeyringLacks(h, public)
}

// checkServerAcceptsKey returns an error if the NATS server rejects the new key, since the node
// would then fail at its next startup. The check is skipped if no node is running, because the
// server's address is unknown in that case.
func (c *keysRotateCmd) checkServerAcceptsKey(e *cli.Env, h *home.Home, next string) error {
	if _, err := os.Stat(next); errors.Is(err, os.ErrNotExist) {
		return clierr.Hint(errors.New("no key rotation is in progress"), "start one first: effectd keys rotate ledger")
	}
	node, err := connect.Node(h)
	if errors.Is(err, connect.ErrNotRunning) || err == nil && !node.External {
		return nil
	}
	if err != nil {
		return err
	}
	err = site.LetsIn(e.Ctx, embedded.Options{Data: c.Data, Config: node.Config, NATSURL: node.NATSURL, NKeyFile: next, NATS: node.Settings(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return clierr.Hint(fmt.Errorf("connect with the new key: %w", err), "first reload the NATS servers with the configuration printed by "+
			"effectd nats-config %s, so that they accept both the old and the new key", repeatFlagsReminder)
	}
	return nil
}
