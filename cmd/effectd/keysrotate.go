package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// keysRotateCmd changes one of the ledger's own keys.
type keysRotateCmd struct {
	data
	Key    string `arg:"" enum:"heads,payloads,ledger" help:"Which one: ${enum}."`
	NKey   string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"Of ledger: the file that the node is served with, if it is not in the data directory."`
	Finish bool   `help:"Of ledger, on a NATS server of your own: have the new key take the place of the former one, once the server lets it in."`
}

// Run implements the command.
func (c *keysRotateCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	var changed events.KeyChanged
	next := ""
	switch events.LedgerKey(c.Key) {
	case events.KeyOfHeads:
		changed, err = h.RotateHeads()
		next = "give it to auditors; witnesses follow by themselves. Other nodes need a copy of " + h.HeadKeyFile()
	case events.KeyOfPayloads:
		changed, err = h.RotatePayloads()
		next = "keep a copy of " + h.PayloadKeyFile() + " where the former one is. Other nodes need it too, and have to be reloaded"
	case events.KeyOfLedger:
		changed, next, err = c.ledger(e, h)
	}
	if errors.Is(err, os.ErrNotExist) {
		return clierr.Hint(err, "do it on the node that has the key, after its first start")
	}
	if err != nil {
		return err
	}
	known, inUse := false, "from the next effectd serve on"
	if changed.Key == events.KeyOfHeads && h.Elsewhere() {
		inUse = "once this node leads; until then the leader signs with the former key"
	}
	if changed.PublicKey != "" && changed.Key != events.KeyOfLedger {
		node, err := e.reloaded(h, func(nodefile.Info) bool { return true })
		if known = err == nil || node.Refused != ""; !known && !errors.Is(err, connect.ErrNotRunning) {
			return clierr.Hint(err, "the key is changed; the node uses it from its next start on")
		}
		if known && node.Standby && changed.Key == events.KeyOfHeads {
			known, inUse = false, "NOT YET: this node is a standby, and the leader still signs with the former key"
			next = "stop the other nodes until this one has taken over. Then " + next
		} else if known {
			inUse = "by the running node"
		}
	}
	e.show(struct {
		events.KeyChanged
		Known bool   `json:"known"`
		Next  string `json:"next"`
	}{changed, known, next}, func(p *page) {
		p.field("key", c.Key)
		p.field("public", changed.PublicKey)
		p.field("in use", inUse)
		p.field("next", p.next(next))
	})
	return nil
}

// ledger changes the key of effectd itself. A server of the owner's has to let both in before one
// takes the place of the other.
func (c *keysRotateCmd) ledger(e *env, h *home.Home) (changed events.KeyChanged, next string, err error) {
	file := c.NKey
	if file == "" {
		if file, err = h.LedgerKeyFile(); err != nil {
			return changed, "", err
		}
	}
	left, err := h.StoreMoved()
	if err != nil {
		return changed, "", err
	}
	own := !h.Elsewhere() && left == nil // the server is the node's own
	if c.Finish && !own {
		if err := c.letIn(e, h, h.NextLedgerKeyFile(file)); err != nil {
			return changed, "", err
		}
	}
	if !c.Finish {
		if err := h.RotateLedgerKey(file); err != nil {
			return changed, "", err
		}
	}
	if c.Finish || own {
		changed, err = h.FinishLedgerKey(file)
		next = "start the node again"
		if !own {
			next = fmt.Sprintf("copy %s to the other nodes and start each node again; when all run, have the NATS servers load effectd nats-config once more, which ends the former key", file)
		}
		return changed, next, err
	}
	changed = events.KeyChanged{Key: events.KeyOfLedger}
	changed.Former, err = home.PublicKeyOf(file)
	return changed, "have the NATS servers load effectd nats-config again, which lets in both keys; then: effectd keys rotate ledger --finish", err
}

// letIn refuses to finish with a key that the NATS server does not know: the next start would fail. Without
// a node nobody says where the server is.
func (c *keysRotateCmd) letIn(e *env, h *home.Home, next string) error {
	if _, err := os.Stat(next); errors.Is(err, os.ErrNotExist) {
		return clierr.Hint(errors.New("no key waits to take the place of the present one"), "make it first: effectd keys rotate ledger")
	}
	node, err := connect.Node(h)
	if errors.Is(err, connect.ErrNotRunning) || err == nil && !node.External {
		return nil
	}
	if err != nil {
		return err
	}
	err = embedded.LetsIn(e.ctx, embedded.Options{Data: c.Data, Config: node.Config, NATSURL: node.NATSURL, NKeyFile: next, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return clierr.Hint(fmt.Errorf("with the new key: %w", err), "first have the NATS servers load effectd nats-config again, which lets in both keys")
	}
	return nil
}
