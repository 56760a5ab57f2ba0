package home

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
)

// Basis records which revisions in the log the owner's policy, user and configuration files are
// based on. It is stored in the data directory, because the configuration directory may be
// read-only or shared by several nodes.
type Basis struct {
	V int `json:"v"`
	// Config is the [Home.ConfigName] of the directory from which the policy and limits were
	// loaded. It is recorded because files in any other directory may differ from the log simply
	// because they are stale copies, and not because the owner edited them.
	Config string   `json:"config,omitzero"`
	Policy Revision `json:"policy"`
	Users  Revision `json:"users"`
	Limits Revision `json:"limits,omitzero"` // the limits in effectd.yaml
	// Fetched is set if a joined node got its first user list from the log, and not together with
	// the ledger's effectd.yaml.
	Fetched bool `json:"fetched,omitzero"`
	// Reapply is set by `effectd policy apply` until the next load. It asks the node to record the
	// policy again if that enforces annotations that an older log format ignored.
	Reapply bool `json:"reapply,omitzero"`
	// Rotated maps each new public key to the key that it replaced, so that the log records a
	// rotation rather than a new user. A mapping is removed once the rotation is in the log.
	Rotated map[string]string `json:"rotated,omitempty"`
	// LostPasskeys lists the passkeys that have yet to be removed from the log.
	LostPasskeys []LostPasskey `json:"lost_passkeys,omitempty"`
	// Tokens lists the bearer token changes that have not been recorded in the log yet.
	Tokens []wire.TokenChange `json:"tokens,omitempty"`
	// Requests lists the changes that commands are waiting for.
	Requests []Request `json:"requests,omitempty"`
	// Statements attribute edits that have not been loaded yet.
	Statements []Statement `json:"statements,omitempty"`
	// SharedUsers is the absolute path of users.yaml in the configuration directory that the node
	// last started with. Commands that are given only the data directory find the file through it.
	SharedUsers string `json:"shared_users,omitzero"`
	// Watched is true if the node last started with --watch.
	Watched bool `json:"watched,omitzero"`
	// Withheld contains the digests of operations and retirements that the owner has declined after
	// a recovery, but whose files are still in place. Only a revision loads them.
	Withheld []events.Digest `json:"withheld,omitempty"`
	// Inherited contains the digests of files that were written for an earlier version of effectd
	// and contain ambiguous values. It is nil until [Home.Inherit] has checked the directory.
	Inherited *[]events.Digest `json:"inherited,omitzero"`
	// Minutes has the retention settings in minutes with which the node last started. It is empty in a
	// new ledger, and otherwise nil until a start has recorded them.
	Minutes *[]string `json:"minutes,omitzero"`
}

// A Revision pairs a revision in the log with the file that it was loaded from. The zero value
// means that the revision is unknown. If Number is 0 but SHA256 is set, the file with that digest
// must not be loaded, because it does not represent a change that the owner has proposed.
type Revision struct {
	Number int64         `json:"revision"`
	SHA256 events.Digest `json:"sha256,omitzero"` // digest of the file's content when it was loaded
}

// Basis reads basis.json. It returns an empty basis if the file does not exist.
func (h *Home) Basis() (Basis, error) {
	b := Basis{V: events.Format}
	_, err := readJSON(h.basisFile(), &b)
	if err == nil && b.V != events.Format {
		err = fmt.Errorf("%s: unknown version", h.basisFile())
	}
	return b, err
}

// Rebase calls `change` to update the stored basis while holding the keys lock.
func (h *Home) Rebase(change func(*Basis)) error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	return h.rebaseLocked(change)
}

// rebaseLocked is like [Home.Rebase], but the caller must hold the keys lock.
func (h *Home) rebaseLocked(change func(*Basis)) error {
	before, err := h.Basis()
	if err != nil {
		return err
	}
	after := before
	after.Rotated = maps.Clone(before.Rotated)
	if change(&after); reflect.DeepEqual(after, before) {
		return nil
	}
	text, err := json.Marshal(after)
	if err != nil {
		return fmt.Errorf("%s: %w", h.basisFile(), err)
	}
	return atomicfile.Write(h.basisFile(), append(text, '\n'), fileMode)
}

// ConfigName returns a name that identifies the configuration directory. The name is "" if the
// configuration directory is the data directory, a relative path if it is inside the data
// directory, and an absolute path otherwise.
func (h *Home) ConfigName() string {
	data, err := filepath.Abs(h.dir)
	config, configErr := filepath.Abs(h.config)
	// filepath.Abs fails only if the working directory has been removed.
	if err != nil || configErr != nil {
		return h.config
	}
	if inside, err := filepath.Rel(data, config); err == nil && filepath.IsLocal(inside) {
		return strings.TrimPrefix(inside, ".")
	}
	return config
}

func (h *Home) basisFile() string { return h.dir + "/basis.json" }
