package home

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"

	"github.com/effectd/effectd/events"
)

// FileFormat is the newest configuration file format that this version can read. A file declares
// its format with the `format` key, which defaults to 1.
const FileFormat = 1

var formatKeyPattern = regexp.MustCompile(`(?m)^format:[ \t]*([0-9]+)`)

// parseFormatVersion returns the format version that a file declares, or 0 if it does not declare
// one.
func parseFormatVersion(text []byte) int {
	if !bytes.Contains(text, []byte("format:")) {
		return 0 // much faster than the pattern
	}
	m := formatKeyPattern.FindSubmatch(text)
	if m == nil {
		return 0
	}
	format, err := strconv.Atoi(string(m[1]))
	if err != nil {
		return FileFormat + 1 // The number overflowed, so it is newer than any known format.
	}
	return format
}

// NewerFiles returns an error for each operation file or user file whose format is newer than this
// version of effectd supports. Such a file cannot be applied safely, because its unknown keys may
// affect authorization.
func (h *Home) NewerFiles() error {
	files, _, err := h.OperationFiles()
	if err != nil {
		return err
	}
	var errs []error
	for _, file := range append(files, h.UsersFile()) {
		text, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err == nil && parseFormatVersion(text) > FileFormat {
			err = fmt.Errorf("%s: %w: the file uses format %d, but the newest format supported by this version of effectd is %d", file, events.ErrNewer, parseFormatVersion(text), FileFormat)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
