package home

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// anchorLocation is the content of anchor.json, which exists if the anchor is outside of the data
// directory.
type anchorLocation struct {
	Dir  string `json:"dir"`
	Data string `json:"data"` // the data directory to which the anchor belongs
}

func (h *Home) anchorLocationFile() string { return filepath.Join(h.dir, "anchor.json") }
func (h *Home) defaultAnchorDir() string   { return filepath.Join(h.dir, "anchor") }

// AnchorDir returns the anchor's directory, which is the one that [Home.RememberAnchorDir] was last
// given, and by default is inside the data directory.
func (h *Home) AnchorDir() string { return cmp.Or(h.anchorDir, h.defaultAnchorDir()) }

// readAnchorLocation loads anchor.json. A copy of the data directory ignores the file for as long
// as the original can still run, because two nodes must not write one anchor.
func (h *Home) readAnchorLocation() error {
	var at anchorLocation
	if found, err := readJSON(h.anchorLocationFile(), &at); !found {
		return err
	}
	if isSameDir(at.Data, h.dir) || !exists(newHome(at.Data, "").identityFile()) || exists(tombstoneFile(at.Data)) {
		h.anchorDir = at.Dir
	}
	return nil
}

// RememberAnchorDir durably records the anchor's directory. The caller must hold the directory lock.
func (h *Home) RememberAnchorDir(dir string) (err error) {
	var at anchorLocation
	if at.Dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if at.Data, err = filepath.Abs(h.dir); err != nil {
		return err
	}
	if isSameDir(dir, h.defaultAnchorDir()) {
		h.anchorDir = ""
		if !exists(h.anchorLocationFile()) {
			return nil
		}
		return removeFile(h.anchorLocationFile())
	}
	h.anchorDir = at.Dir
	text := append(events.CanonicalOf(at), '\n')
	if before, err := os.ReadFile(h.anchorLocationFile()); err == nil && string(before) == string(text) {
		return nil
	}
	return atomicfile.Write(h.anchorLocationFile(), text, fileMode)
}
