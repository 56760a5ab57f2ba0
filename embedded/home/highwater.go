package home

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// highWaterPrefix is the file name prefix of the empty marker file that records the log's
// high-water mark. The sequence number is part of the name, so copying an older backup over the
// directory does not overwrite the marker.
const highWaterPrefix = "reached-"

// Reached returns the highest sequence number recorded by a marker file, or 0 if there is none.
func (h *Home) Reached() (last uint64, err error) {
	names, err := h.markerFiles()
	for _, name := range names {
		if seq, err := strconv.ParseUint(strings.TrimPrefix(name, highWaterPrefix), 10, 64); err == nil {
			last = max(last, seq)
		}
	}
	return last, err
}

// Reach records seq as the log's high-water mark. The anchor must already have advanced to at least
// that entry.
func (h *Home) Reach(seq uint64) error {
	names, err := h.markerFiles()
	if err != nil {
		return err
	}
	now := filepath.Join(h.dir, highWaterPrefix+strconv.FormatUint(seq, 10))
	if len(names) == 0 {
		return os.WriteFile(now, nil, fileMode)
	}
	err = os.Rename(filepath.Join(h.dir, names[0]), now)
	for _, name := range names[1:] {
		if old := filepath.Join(h.dir, name); old != now {
			err = errors.Join(err, os.Remove(old))
		}
	}
	return err
}

// markerFiles returns the names of the marker files. There is more than one only if a backup was
// copied over the directory.
func (h *Home) markerFiles() (names []string, err error) {
	all, err := os.ReadDir(h.dir)
	for _, entry := range all {
		if strings.HasPrefix(entry.Name(), highWaterPrefix) && entry.Type() == fs.FileMode(0) {
			names = append(names, entry.Name())
		}
	}
	return names, err
}
