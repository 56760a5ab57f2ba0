package console

import (
	"encoding/json/v2"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events/base/atomicfile"
)

// load reads the sessions that an earlier process saved.
func (s *sessionStore) load() {
	if s.file == "" {
		return
	}
	var saved []*session
	text, err := os.ReadFile(s.file)
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.logger.Warn("cannot read the console's sessions; users have to sign in again", "file", s.file, "error", err)
		}
		return
	}
	for _, x := range saved {
		if x != nil {
			s.open[x.ID] = x
		}
	}
}

// save stores the sessions, and drops the expired ones. If the write fails, as it does on a full
// disk, save deletes the file, so that a restart cannot revive a session that has ended. The caller
// must hold the lock.
func (s *sessionStore) save() {
	var all []*session
	for id, x := range s.open {
		if s.now().After(x.Until) {
			delete(s.open, id)
		} else {
			all = append(all, x)
		}
	}
	if s.file == "" {
		return
	}
	text, err := json.Marshal(all)
	if err == nil {
		err = atomicfile.Write(s.file, text, 0o600)
	}
	if err != nil {
		err = errors.Join(err, os.Remove(s.file), atomicfile.Sync(filepath.Dir(s.file)))
		s.logger.Warn("cannot save the console's sessions; users have to sign in again after a restart", "file", s.file, "error", err)
	}
}
