package home

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"

	"github.com/effectd/effectd/events"
)

// FileFormat is the newest format of the owner's files that this program reads. A file names its
// own in `format`; one that does not is in the first.
const FileFormat = 1

var namedFormat = regexp.MustCompile(`(?m)^format:[ \t]*([0-9]+)`)

// formatOf is the format that a file says it is in; 0 if it does not.
func formatOf(text []byte) int {
	m := namedFormat.FindSubmatch(text)
	if m == nil {
		return 0
	}
	format, err := strconv.Atoi(string(m[1]))
	if err != nil {
		return FileFormat + 1 // more digits than any format has
	}
	return format
}

// NewerFiles names those of the owner's rules that are in a later format: without knowing all that
// they say, nobody can tell whom or what they would allow.
func (h *Home) NewerFiles() error {
	files, _, err := h.OperationFiles()
	if err != nil {
		return err
	}
	var faults []error
	for _, file := range append(files, h.UsersFile()) {
		text, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err == nil && formatOf(text) > FileFormat {
			err = fmt.Errorf("%s: %w: its format is %d, and this program knows %d", file, events.ErrNewer, formatOf(text), FileFormat)
		}
		if err != nil {
			faults = append(faults, err)
		}
	}
	return errors.Join(faults...)
}
