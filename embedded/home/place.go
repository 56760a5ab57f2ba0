package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

// Place is where a data directory is: place.json. A ledger that finds itself elsewhere is a
// copy, or was moved, and another one may have gone on since (H8).
type Place struct {
	V      int    `json:"v"`
	NodeID string `json:"node_id"`
	// Name is the owner's word for the place, from effectd.yaml; it decides alone.
	Name    string        `json:"name,omitzero"`
	Host    string        `json:"host,omitzero"`    // for people: a machine may change its name
	Machine events.Digest `json:"machine,omitzero"` // of the machine's id; empty if it has none
	Path    string        `json:"path"`
	// Born is when this very file was made, in Unix nanoseconds: a copy of it, also one that
	// was put back in its place, is younger than it says. 0 where the file system does not say.
	Born int64 `json:"born,omitzero"`
	// Anchor is the same of the anchor in the directory, which changes with the log: who puts a
	// backup over the directory may leave this file alone, since it is as it was, but not that one.
	Anchor int64 `json:"anchor,omitzero"`

	// Lost is the time of the last entry before a part of the history that is missing: the
	// owner has not confirmed yet that the ledger goes on without it.
	Lost events.Instant `json:"lost,omitzero"`
	// Confirmed is what the owner has said here, until it is in the log.
	Confirmed *Confirmation `json:"confirmed,omitzero"`
}

// Confirmation is the owner's word that a ledger goes on where it is now.
type Confirmation struct {
	Allowed []events.OperationName `json:"allowed,omitzero"`
	// HistoryMissing: another ledger may have gone on since this log's end.
	HistoryMissing bool           `json:"history_missing,omitzero"`
	Since          events.Instant `json:"since,omitzero"` // of the last entry that is known
	// HeadKey is the public key that signs the heads from here on; empty if that is the one
	// before.
	HeadKey string `json:"head_key,omitzero"`
}

func (p Place) String() string {
	switch {
	case p.Name != "":
		return fmt.Sprintf("the place %q", p.Name)
	case p.Host != "":
		return p.Host + ":" + p.Path
	}
	return p.Path
}

// PlaceFile is where the directory says at which place it is.
func (h *Home) PlaceFile() string { return filepath.Join(h.dir, "place.json") }

// Place is where the directory was last, and where it is now. They are equal as far as
// anybody can tell unless apart says what differs. A directory that has never said where it
// is, is at its place.
func (h *Home) Place(c Config) (was, is Place, apart string, err error) {
	if is, err = h.here(c); err != nil {
		return was, is, "", err
	}
	text, err := os.ReadFile(h.PlaceFile())
	if errors.Is(err, os.ErrNotExist) {
		return is, is, "", nil
	}
	if err != nil {
		return was, is, "", fmt.Errorf("place: %w", err)
	}
	if err := json.Unmarshal(text, &was, json.RejectUnknownMembers(true)); err != nil || was.V != events.Format {
		return was, is, "", fmt.Errorf("%s: it cannot be read: %w", h.PlaceFile(), errors.Join(err, errors.New("want version 1")))
	}
	is.Born, is.Anchor, is.Confirmed = born(h.PlaceFile()), born(h.anchorFile()), was.Confirmed
	apart = was.differs(is)
	// a name cannot say whether this is where the ledger left, or where it went
	if apart == "" && exists(movedFile(h.dir)) {
		apart = was.unnamed().differs(is.unnamed())
	}
	return was, is, apart, nil
}

// here is the place of the directory as it is found.
func (h *Home) here(c Config) (Place, error) {
	path, err := filepath.Abs(h.dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	host, _ := os.Hostname() // for people alone
	return Place{V: events.Format, NodeID: h.identity.NodeID, Name: c.Place, Host: host, Machine: machine(), Path: path}, err
}

// differs says what shows that a directory is not where it was; empty if nothing does.
func (p Place) differs(is Place) string {
	switch {
	case p.Lost != 0:
		return "what the ledger did since " + p.Lost.Time().UTC().Format(time.RFC3339) + " is missing"
	case p.NodeID != is.NodeID:
		return "it has the place of another node"
	case is.Name != "" && p.Name != "":
		if p.Name != is.Name {
			return "it was at " + p.String() + ", and is at " + is.String()
		}
		return ""
	case is.Name != "" && p.Born != 0 && !p.copied(is): // the same files, which their owner names
		return ""
	case p.Machine != is.Machine && (p.Machine != "" && is.Machine != "" || p.Born == 0):
		return "it was on another machine: " + p.unnamed().String()
	case p.Path != is.Path && !sameFile(p.Path, is.Path):
		return "it was at " + p.unnamed().String() + ", and is at " + is.unnamed().String()
	case is.Born != 0 && p.copied(is):
		return "it is a copy, such as a backup that was put back"
	}
	return ""
}

// copied reports whether a file that says where the directory is was made anew since.
func (p Place) copied(is Place) bool {
	return p.Born != 0 && p.Born != is.Born || p.Anchor != 0 && is.Anchor != 0 && p.Anchor != is.Anchor
}

// Same reports whether a place is written down as it is found.
func (p Place) Same(is Place) bool {
	p.Confirmed, is.Confirmed = nil, nil
	return p.Born != 0 && p == is
}

// Namable reports whether a name in effectd.yaml is enough for a directory to be at its place:
// it has the same files as before, so it is no copy.
func (p Place) Namable(is Place) bool {
	is.Name = "any"
	return p.Name == "" && p.differs(is) == ""
}

func (p Place) unnamed() Place {
	p.Name = ""
	return p
}

// sameFile reports whether two paths lead to one directory, as with a bind mount.
func sameFile(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}

// Settle has the directory be at home where it is now, with what is to be said of that in
// the log. The caller holds the lock, or the node here waits for it.
func (h *Home) Settle(c Config, said *Confirmation) error {
	is, err := h.here(c)
	if err != nil {
		return fmt.Errorf("place: %w", err)
	}
	is.Confirmed = said
	return h.writePlace(is)
}

// SettleBeside is [Home.Settle] for a directory that gets another name in the same parent
// afterwards, and is at home only then.
func (h *Home) SettleBeside(c Config, name string, said *Confirmation) error {
	is, err := h.here(c)
	if err != nil {
		return fmt.Errorf("place: %w", err)
	}
	is.Path, is.Confirmed = filepath.Join(filepath.Dir(is.Path), name), said
	return h.writePlace(is)
}

// Lose has the directory ask its owner before anything is written there again: a part of the
// history is missing since a time.
func (h *Home) Lose(c Config, since events.Instant) error {
	is, err := h.here(c)
	if err != nil {
		return fmt.Errorf("place: %w", err)
	}
	is.Lost = since
	return h.writePlace(is)
}

func (h *Home) writePlace(is Place) error {
	err := atomicfile.Replace(h.PlaceFile(), fileMode, func(f *os.File) error {
		// a rename keeps the creation time
		is.Born, is.Anchor = born(f.Name()), born(h.anchorFile())
		text, err := json.Marshal(is)
		if err == nil {
			_, err = f.Write(append(text, '\n'))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("place: %w", err)
	}
	return nil
}

// machine is the digest of the machine's id, which is nobody's business; empty if there is
// none, as in many containers.
func machine() events.Digest {
	for _, file := range []string{"/etc/machine-id", "/var/lib/dbus/machine-id"} {
		text, err := os.ReadFile(file)
		id := strings.TrimSpace(string(text))
		if err == nil && len(id) >= 32 {
			return events.DigestBytes([]byte("effectd place " + id))
		}
	}
	return ""
}

// Anchored has the directory know an anchor that was made anew there as its own.
func (h *Home) Anchored(c Config) error {
	was, _, _, err := h.Place(c)
	if err != nil {
		return err
	}
	return h.writePlace(was)
}

// Unsaid reports whether something was confirmed here that is not in the log yet.
func (h *Home) Unsaid() bool {
	var p Place
	text, err := os.ReadFile(h.PlaceFile())
	return err == nil && json.Unmarshal(text, &p) == nil && p.Confirmed != nil
}
