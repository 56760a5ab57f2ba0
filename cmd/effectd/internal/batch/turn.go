package batch

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
)

// A Turn keeps the other commands of a data directory from submitting between a check and its requests.
// Without it, two commands with different runs would both find a row to be new.
type Turn struct {
	Dir    string // empty if there is no data directory
	OnWait func() // called if another command keeps its turn for more than a second

	unlock func()
}

// Take waits for the turn. It does nothing if the user cannot write to the directory.
func (t *Turn) Take(ctx context.Context) (err error) {
	if t.Dir == "" {
		return nil
	}
	path := filepath.Join(t.Dir, "submit.lock")
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if t.unlock, err = filelock.Lock(brief, path); errors.Is(err, context.DeadlineExceeded) {
		t.OnWait()
		t.unlock, err = filelock.Lock(ctx, path)
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return nil
	}
	return err
}

// End gives up the turn, if it was taken.
func (t *Turn) End() {
	if t.unlock != nil {
		t.unlock()
		t.unlock = nil
	}
}
