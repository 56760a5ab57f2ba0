package home

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// Place is the location of a data directory, as recorded in place.json. If the directory is found
// in a different location, it has been copied or moved, and another copy of the ledger may have
// written newer entries in the meantime (invariant H8).
type Place struct {
	V      int    `json:"v"`
	NodeID string `json:"node_id"`
	// Name is the `place` setting from effectd.yaml. If it is set, locations are compared by name
	// instead of by machine ID, path and file creation time.
	Name string `json:"name,omitzero"`
	// for display only, because host names can change
	Host    string        `json:"host,omitzero"`
	Machine events.Digest `json:"machine,omitzero"` // digest of the machine ID, if there is one
	Path    string        `json:"path"`
	// Born is the creation time of place.json in Unix nanoseconds, or 0 if the file system does not
	// record it. A copy of the file has a later creation time, even if it is restored to the same
	// path.
	Born int64 `json:"born,omitzero"`
	// Anchor is the creation time of the anchor file. It is recorded because restoring a backup
	// over the directory may leave an unchanged place.json in place, but always replaces the anchor
	// file, whose content changes as the log grows.
	Anchor int64 `json:"anchor,omitzero"`

	// Lost is the time of the last entry before a gap in the history. It remains set until the
	// owner confirms that the ledger should continue without the missing entries.
	Lost events.Instant `json:"lost,omitzero"`
	// Confirmed stores the owner's confirmation until it is written to the log.
	Confirmed *Confirmation `json:"confirmed,omitzero"`
}

// A Confirmation records the owner's decision to let a ledger continue running from its current
// location.
type Confirmation struct {
	Allowed []events.OperationName `json:"allowed,omitzero"`
	// Lists has the operations in Allowed that came with a list of keys.
	Lists []events.SentList `json:"lists,omitzero"`
	// HistoryMissing is set if another copy of the ledger may have advanced past the end of this
	// log.
	HistoryMissing bool           `json:"history_missing,omitzero"`
	Since          events.Instant `json:"since,omitzero"` // time of the last known entry
	// HeadKey is the new public key for signing heads, or empty if the key is unchanged.
	HeadKey string `json:"head_key,omitzero"`
	// AlreadySent is logged before Allowed, in this order.
	AlreadySent []SentKeys `json:"already_sent,omitzero"`
}

// SentKeys lists keys under which an operation's service has already acted. See [events.AlreadySent].
type SentKeys struct {
	Operation       events.OperationName `json:"operation"`
	IdempotencyKeys []string             `json:"idempotency_keys,omitzero"`
	BusinessKeys    []string             `json:"business_keys,omitzero"`
	Remove          bool                 `json:"remove,omitzero"` // the owner withdraws these keys
	Tenant          events.Tenant        `json:"tenant,omitzero"`
}

func (p Place) String() string {
	switch {
	case p.Name != "":
		return fmt.Sprintf("place %q", p.Name)
	case p.Host != "":
		return p.Host + ":" + p.Path
	}
	return p.Path
}

// PlaceFile returns the path of place.json.
func (h *Home) PlaceFile() string { return filepath.Join(h.dir, "place.json") }

// Place returns the directory's recorded location and its current location. If they differ in a way
// that it can detect, it also returns a description of the difference. If no location has been
// recorded, Place assumes that the directory has not moved.
func (h *Home) Place(c Config) (was, is Place, difference string, err error) {
	if is, err = h.currentPlace(c); err != nil {
		return was, is, "", err
	}
	text, err := os.ReadFile(h.PlaceFile())
	if errors.Is(err, os.ErrNotExist) {
		return is, is, "", nil
	}
	if err != nil {
		return was, is, "", fmt.Errorf("read place.json: %w", err)
	}
	if err := json.Unmarshal(text, &was, json.RejectUnknownMembers(true)); err != nil || was.V != events.Format {
		return was, is, "", fmt.Errorf("cannot parse %s: %w", h.PlaceFile(), errors.Join(err, errors.New("expected version 1")))
	}
	is.Born, is.Anchor, is.Confirmed = birthTime(h.PlaceFile()), birthTime(h.anchorFile()), was.Confirmed
	difference = was.describeDifference(is)
	// The source and the destination of a move have the same `place` name. So if a tombstone shows
	// that a move took place, compare the locations again without the name.
	if difference == "" && exists(tombstoneFile(h.dir)) {
		difference = was.withoutName().describeDifference(is.withoutName())
	}
	return was, is, difference, nil
}

// currentPlace returns the directory's current location.
func (h *Home) currentPlace(c Config) (Place, error) {
	path, err := filepath.Abs(h.dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	host, _ := os.Hostname() // informational only
	return Place{V: events.Format, NodeID: h.identity.NodeID, Name: c.Place, Host: host, Machine: machineDigest(), Path: path}, err
}

// describeDifference describes how the current location differs from p, or returns "" if there is
// no sign that the directory has moved.
func (p Place) describeDifference(is Place) string {
	switch {
	case p.Lost != 0:
		return "the ledger's history since " + p.Lost.Time().UTC().Format(time.RFC3339) + " is missing"
	case p.NodeID != is.NodeID:
		return "the data directory's place.json belongs to another node"
	case is.Name != "" && p.Name != "":
		if p.Name != is.Name {
			return "the data directory was at " + p.String() + " and is now at " + is.String()
		}
		return ""
	case is.Name != "" && p.Born != 0 && !p.wasCopied(is):
		// The files are the originals, and the owner has only added a `place` name.
		return ""
	case p.Machine != is.Machine && (p.Machine != "" && is.Machine != "" || p.Born == 0):
		return "the data directory was previously on another machine: " + p.withoutName().String()
	case p.Path != is.Path && !isSameDir(p.Path, is.Path):
		return "the data directory was at " + p.withoutName().String() + " and is now at " + is.withoutName().String()
	case is.Born != 0 && p.wasCopied(is):
		return "the data directory is a copy, such as a restored backup"
	}
	return ""
}

// DescribeMove describes how the current location differs from p, regardless of any missing history.
// It returns "" if there is no sign that the directory has moved.
func (p Place) DescribeMove(is Place) string {
	p.Lost = 0
	return p.describeDifference(is)
}

// wasCopied reports whether place.json or the anchor has been recreated since p was recorded.
func (p Place) wasCopied(is Place) bool {
	return p.Born != 0 && p.Born != is.Born || p.Anchor != 0 && is.Anchor != 0 && p.Anchor != is.Anchor
}

// Same reports whether the recorded place p exactly matches the current place.
func (p Place) Same(is Place) bool {
	p.Confirmed, is.Confirmed = nil, nil
	return p.Born != 0 && p == is
}

// Namable reports whether setting `place` in effectd.yaml would be enough for effectd to accept the
// current location without a confirmation. This is true only if the directory's files are the
// originals rather than copies.
func (p Place) Namable(is Place) bool {
	is.Name = "any"
	return p.Name == "" && p.describeDifference(is) == ""
}

func (p Place) withoutName() Place {
	p.Name = ""
	return p
}

// isSameDir reports whether two paths refer to the same directory, as with a bind mount.
func isSameDir(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}

// Settle records the directory's current location. If confirmed is not nil, it is stored too, so
// that it can be written to the log later. The caller must hold the directory lock, unless the lock
// is held by a node that is waiting for this confirmation.
func (h *Home) Settle(c Config, confirmed *Confirmation) error {
	return h.recordPlace(c, func(is *Place) { is.Confirmed = confirmed })
}

// SettleBeside is like [Home.Settle], for a directory that is about to be renamed within the same
// parent directory. The recorded location is valid only after the rename.
func (h *Home) SettleBeside(c Config, name string, confirmed *Confirmation) error {
	return h.recordPlace(c, func(is *Place) { is.Path, is.Confirmed = filepath.Join(filepath.Dir(is.Path), name), confirmed })
}

// Lose records that the ledger's history after the given time is missing. The node then stays
// read-only until the owner confirms the loss. Only [Home.UnloggedKeys] remains of an earlier confirmation.
func (h *Home) Lose(c Config, since events.Instant) error {
	return h.recordPlace(c, func(is *Place) { is.Lost, is.Confirmed = since, h.UnloggedKeys() })
}

func (h *Home) recordPlace(c Config, change func(*Place)) error {
	is, err := h.currentPlace(c)
	if err != nil {
		return fmt.Errorf("determine data directory location: %w", err)
	}
	change(&is)
	return h.writePlace(is)
}

func (h *Home) writePlace(is Place) error {
	err := atomicfile.Replace(h.PlaceFile(), fileMode, func(f *os.File) error {
		// The temporary file keeps its creation time when it is renamed to place.json.
		is.Born, is.Anchor = birthTime(f.Name()), birthTime(h.anchorFile())
		text, err := json.Marshal(is)
		if err == nil {
			_, err = f.Write(append(text, '\n'))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("write place.json: %w", err)
	}
	return nil
}

// machineDigest returns a digest of the machine ID, because the ID itself is confidential. It
// returns "" if the machine does not have an ID.
func machineDigest() events.Digest {
	if id := machineID(); id != "" {
		return events.DigestBytes([]byte("effectd place " + id))
	}
	return ""
}

// Anchored updates place.json with the creation time of the anchor file. Call it after recreating
// the anchor, so that the directory is not mistaken for a copy.
func (h *Home) Anchored(c Config) error {
	was, _, _, err := h.Place(c)
	if err != nil {
		return err
	}
	return h.writePlace(was)
}

// Unsaid reports whether there is a confirmation that has not been written to the log yet.
func (h *Home) Unsaid() bool { return h.unloggedConfirmation() != nil }

// HasUnloggedKeys reports whether such a confirmation has [SentKeys].
func (h *Home) HasUnloggedKeys() bool {
	c := h.unloggedConfirmation()
	return c != nil && len(c.AlreadySent) > 0
}

// UnloggedKeys returns the part of such a confirmation that stays true after another gap or in another
// location, which is the keys that it adds. It returns nil if there are none.
func (h *Home) UnloggedKeys() *Confirmation {
	c := h.unloggedConfirmation()
	if c == nil {
		return nil
	}
	added := slices.DeleteFunc(c.AlreadySent, func(k SentKeys) bool { return k.Remove })
	if len(added) == 0 {
		return nil
	}
	return &Confirmation{AlreadySent: added}
}

func (h *Home) unloggedConfirmation() *Confirmation {
	var p Place
	if text, err := os.ReadFile(h.PlaceFile()); err != nil || json.Unmarshal(text, &p) != nil {
		return nil
	}
	return p.Confirmed
}
