package home

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

// Basis is what the owner's files in this place were made from. It is kept in the data
// directory: the configuration directory may be read-only, or belong to several nodes.
type Basis struct {
	V int `json:"v"`
	// Config is the configuration directory that policy and limits were loaded from, as
	// [Home.ConfigName] says it: files elsewhere may be older, and nobody's change.
	Config string   `json:"config,omitzero"`
	Policy Revision `json:"policy"`
	Users  Revision `json:"users"`
	Limits Revision `json:"limits,omitzero"` // those in effectd.yaml
	// Rotated names, by a new key, the one whose place it took in the table of users. So the
	// log hears that it is the same user. What the log has heard is left out.
	Rotated map[string]string `json:"rotated,omitempty"`
	// LostPasskeys are those that the log still has to lose.
	LostPasskeys []LostPasskey `json:"lost_passkeys,omitempty"`
	// Inherited has the digests of the files with ambiguous values that an earlier version left. It
	// is nil until [Home.Inherit] has checked such a directory.
	Inherited *[]events.Digest `json:"inherited,omitzero"`
}

// Revision is one of the log, and the file that it was loaded from. The zero value says
// that nothing is known; number 0 with a digest, that the file as it is was never meant
// for the log.
type Revision struct {
	Number int64         `json:"revision"`
	SHA256 events.Digest `json:"sha256,omitzero"` // of what the file said then
}

// Basis reads what the files were made from.
func (h *Home) Basis() (Basis, error) {
	b := Basis{V: events.Format}
	text, err := os.ReadFile(h.basisFile())
	if errors.Is(err, os.ErrNotExist) {
		return b, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &b)
	}
	if err == nil && b.V != events.Format {
		err = errors.New("unknown version")
	}
	if err != nil {
		return b, fmt.Errorf("%s: %w", h.basisFile(), err)
	}
	return b, nil
}

// Rebase changes what is kept of that.
func (h *Home) Rebase(change func(*Basis)) error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	return h.rebase(change)
}

// rebase is [Home.Rebase] for who holds the lock of the users.
func (h *Home) rebase(change func(*Basis)) error {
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

// ConfigName names the configuration directory: as it lies in the data directory, empty if it
// is that, and else by its whole path.
func (h *Home) ConfigName() string {
	data, err := filepath.Abs(h.dir)
	config, configErr := filepath.Abs(h.config)
	if err != nil || configErr != nil { // the working directory is gone
		return h.config
	}
	if inside, err := filepath.Rel(data, config); err == nil && filepath.IsLocal(inside) {
		return strings.TrimPrefix(inside, ".")
	}
	return config
}

func (h *Home) basisFile() string { return h.dir + "/basis.json" }
