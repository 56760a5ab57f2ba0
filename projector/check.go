package projector

import (
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Check reads every row of the projection in dir, without changing it, and returns any damage. A projection
// that is missing, or has another version's format, is not damaged. Check takes no lock, so that a node can
// start meanwhile, but the result then means nothing.
func Check(dir string) (err error) {
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	opts := Options{FS: unlockedFS{vfs.Default}}.withDefaults()
	m, v := newStoreMonitor(opts), newViews()
	db, err := openStore(dir, m, checkpointConfig)
	if errors.Is(err, pebble.ErrDBDoesNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.close(), m.close(db)) }()
	if err := scan(db, nil, func(_, _ []byte) error { return nil }); err != nil {
		return describeCorruption(err)
	}
	if format, _ := get(db, formatVersionKey()); string(format) == projectionFormat.current {
		_, _, err = load(db, v, m, opts.Resident)
	}
	return err
}

type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
