package home

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

// Errors that callers can test for.
var (
	// ErrNotLedger is returned when the directory does not contain a ledger.
	ErrNotLedger = errors.New("not a ledger")
	// ErrUnfinished is returned when init was interrupted. The directory has never served requests.
	ErrUnfinished = errors.New("init did not finish")
	// ErrExists is returned when the directory contains a ledger, or files that init would replace.
	ErrExists = errors.New("already exists")
	// ErrNotFetched is returned when a joined node lacks the files that a command reads or changes.
	ErrNotFetched = errors.New("this node has no copy of the ledger's users and rules")
)

// A Home is a data directory that contains a ledger.
type Home struct {
	dir       string
	config    string
	identity  identity
	anchorDir string // empty if the anchor is inside the data directory
	backup    string // see [Home.UseBackup]

	hasConfigDir bool // the caller specified the configuration directory
}

// identity is the content of ledger.json.
type identity struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	Created  events.Instant  `json:"created"`
	// NodeID makes the node's name unique, so that no other data directory on any host is mistaken
	// for an earlier incarnation of this node.
	NodeID string `json:"node_id"`
	// External is set if the log was created on, or moved to, an external NATS server.
	External bool `json:"external,omitzero"`
	// Joined is set if the ledger was created on another node.
	Joined bool `json:"joined,omitzero"`
}

// Open opens the ledger in a data directory without locking it. If configDir is empty, it defaults
// to dir.
func Open(dir, configDir string) (*Home, error) {
	h := newHome(dir, configDir)
	if _, err := os.Lstat(h.identityFile()); errors.Is(err, os.ErrPermission) {
		return nil, fmt.Errorf("cannot read %s: %w; run the command as the owner of the directory", dir, os.ErrPermission)
	}
	if !exists(h.identityFile()) {
		if exists(h.unfinishedInitFile()) {
			return nil, fmt.Errorf("%s: %w: run effectd init --data %s again", dir, ErrUnfinished, words.ShellWord(dir))
		}
		if exists(SpareDir(dir)) {
			return nil, fmt.Errorf("%s has a spare, and is %w; recover --spare updates it, and after a loss, recover --accept-loss restores it", dir, ErrNotLedger)
		}
		if !exists(dir) {
			return nil, fmt.Errorf("%s: the directory does not exist: %w", dir, ErrNotLedger)
		}
		return nil, fmt.Errorf("%s: %w", dir, ErrNotLedger)
	}
	if err := h.readIdentity(h.identityFile()); err != nil {
		return nil, err
	}
	if err := h.readAnchorLocation(); err != nil {
		return nil, err
	}
	return h, nil
}

// OpenBegun is like [Open], but it also opens a directory whose initialization is unfinished,
// provided that all of its keys have been created. This is needed because an external NATS server
// must be configured with those keys before initialization can finish.
func OpenBegun(dir string) (*Home, error) {
	h, err := Open(dir, "")
	if !errors.Is(err, ErrUnfinished) {
		return h, err
	}
	h = newHome(dir, "")
	if !exists(h.ConfigFile()) {
		return nil, err
	}
	if err := h.readIdentity(h.unfinishedInitFile()); err != nil {
		return nil, err
	}
	return h, nil
}

func (h *Home) readIdentity(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("open ledger: %w", err)
	}
	if err := events.Newer(text, events.Format); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if err := json.Unmarshal(text, &h.identity, json.RejectUnknownMembers(true)); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if h.identity.V != events.Format || h.identity.LedgerID == "" {
		return fmt.Errorf("%s: the file has an unknown version or is missing \"ledger_id\"", file)
	}
	return nil
}

func newHome(dir, configDir string) *Home {
	return &Home{dir: dir, config: cmp.Or(configDir, dir), hasConfigDir: configDir != ""}
}

// LedgerID returns the ledger's ID.
func (h *Home) LedgerID() events.LedgerID { return h.identity.LedgerID }

// Node returns this node's name in the log: the configured name plus the directory's unique ID.
func (h *Home) Node(c Config) string { return c.Node + "-" + h.identity.NodeID }

// NodeID identifies the directory. A join, a restore and a confirmed copy each get a new one.
func (h *Home) NodeID() string { return h.identity.NodeID }

// Created returns the ledger's creation time.
func (h *Home) Created() events.Instant { return h.identity.Created }

// Elsewhere reports whether the log is on an external NATS server and there is no local store.
func (h *Home) Elsewhere() bool { return h.identity.External && !exists(h.NATSDir()) }

// NoteElsewhere records that the log has moved to an external NATS server. It does nothing unless
// the owner has removed the local NATS store. Call it only after confirming that the external
// server has the complete log.
func (h *Home) NoteElsewhere() error {
	if h.identity.External || exists(h.NATSDir()) {
		return nil
	}
	h.identity.External = true
	return h.writeIdentity(h.identityFile())
}

// HoldsFiles reports whether this directory contains the owner's configuration files: users,
// operations and policy.
func (h *Home) HoldsFiles() bool { return !h.identity.Joined || exists(h.UsersFile()) }

// HoldsSettings reports whether c, the node's effectd.yaml, applies to the streams that all nodes
// share. The log does not record their sizes, so a node that has fetched its files from the log
// leaves them unchanged unless c sets one. Its defaults could truncate the streams.
func (h *Home) HoldsSettings(c Config) bool { return h.HoldsFiles() && (c.sized || !h.IsFetched()) }

// IsFetched returns [Basis.Fetched]. If the basis is unreadable, it assumes that a joined node has
// fetched its files.
func (h *Home) IsFetched() bool {
	b, err := h.Basis()
	return h.identity.Joined && (b.Fetched || err != nil)
}

// Paths in the data directory.
func (h *Home) Dir() string           { return h.dir }
func (h *Home) KeysDir() string       { return filepath.Join(h.dir, "keys") }
func (h *Home) NATSDir() string       { return filepath.Join(h.dir, "nats") }
func (h *Home) ProjectionDir() string { return filepath.Join(h.dir, "projection") }
func (h *Home) anchorFile() string    { return filepath.Join(h.defaultAnchorDir(), "anchor") }
func (h *Home) TreeDir() string       { return filepath.Join(h.dir, "tree") }
func (h *Home) SpoolDir() string      { return filepath.Join(h.dir, "spool") }

// SpareDir returns the subdirectory in which a data directory keeps a spare, before it has a ledger.
func SpareDir(data string) string { return filepath.Join(data, "spare-state") }

// Paths in the configuration directory.
func (h *Home) ConfigDir() string     { return h.config }
func (h *Home) ConfigFile() string    { return filepath.Join(h.config, "effectd.yaml") }
func (h *Home) PolicyFile() string    { return filepath.Join(h.config, "policy.cedar") }
func (h *Home) OperationsDir() string { return filepath.Join(h.config, "operations") }
func (h *Home) RetiredFile() string   { return filepath.Join(h.config, "retired.yaml") }
func (h *Home) SecretsDir() string    { return filepath.Join(h.config, "secrets") }

func (h *Home) identityFile() string       { return filepath.Join(h.dir, "ledger.json") }
func (h *Home) unfinishedInitFile() string { return filepath.Join(h.dir, "init-unfinished") }
