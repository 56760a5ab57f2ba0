package main

import (
	"encoding/json" // the JetStream types are designed for this package
	"fmt"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/eventlog"
)

// natsConfigCmd prints the configuration that makes an external server enforce the same permissions
// as the embedded server.
type natsConfigCmd struct {
	data
	NKey   string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the ledger's nkey seed (default: keys/ledger.nk in the data directory, generated if missing)."`
	Store  string `placeholder:"DIR" help:"Directory for the server's streams. If omitted, the server stores them in the temporary directory."`
	Stream bool   `help:"Print the configuration of the log's stream instead. \"effectd init\" creates this stream, or uses a stream that was created from this output."`
}

// Run implements the command.
func (c *natsConfigCmd) Run(e *env) error {
	h, err := home.OpenBegun(c.Data)
	if err != nil {
		return err
	}
	if c.Stream {
		return c.stream(e, h)
	}
	text, err := c.server(h)
	if err != nil {
		return err
	}
	if e.json {
		e.printJSON(struct {
			Config string `json:"config"`
		}{text})
		return nil
	}
	e.printf("%s", strings.TrimSuffix(text, "\n"))
	return nil
}

// server returns the configuration of accounts, users and permissions.
func (c *natsConfigCmd) server(h *home.Home) (string, error) {
	file := c.NKey
	if file == "" {
		var err error
		if file, err = h.LedgerKeyFile(); err != nil {
			return "", err
		}
	}
	return h.ServerConfig(file, c.Store)
}

func (c *natsConfigCmd) stream(e *env, h *home.Home) error {
	cfg, err := h.LoadConfig()
	if err != nil {
		return err
	}
	log := eventlog.Config{LedgerID: h.LedgerID(), Replicas: cfg.Replicas, MaxBytes: int64(cfg.Limits.LogBytes), Purgeable: cfg.Archive.Dir != ""}
	text, err := json.MarshalIndent(log.StreamConfig(), "", "  ")
	if err != nil {
		return fmt.Errorf("stream definition: %w", err)
	}
	e.printf("%s", text)
	return nil
}
