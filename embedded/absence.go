package embedded

import (
	"encoding/json/v2"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

const (
	// maxAbsence is how long a node that has stopped reporting stays in the status.
	maxAbsence = 7 * 24 * time.Hour
	// sightingInterval is the precision with which sightings are recorded and passed on.
	sightingInterval = time.Hour
)

// sightings remembers when each node was last seen running. The log records only when a node
// started, so the nodes keep their sightings in a file, and pass them on in their health reports to
// nodes that start with an empty disk. It is safe for concurrent use.
type sightings struct {
	file string

	mu        sync.Mutex
	seen      map[string]events.Instant // replaced, never modified
	isChanged bool                      // since the file was written
}

// loadSightings reads the sightings in a data directory. They affect only the status, so a file that
// cannot be read counts as empty.
func loadSightings(dir string) *sightings {
	s := &sightings{file: filepath.Join(dir, "sightings.json")}
	if text, err := os.ReadFile(s.file); err == nil && json.Unmarshal(text, &s.seen) != nil {
		s.seen = nil
	}
	return s
}

// add records that a node was running at the given time, and forgets the nodes that are gone.
func (s *sightings) add(node string, at, now events.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.Sub(s.seen[node]) < sightingInterval || isLongAgo(at, now) {
		return
	}
	seen := map[string]events.Instant{}
	maps.Copy(seen, s.seen)
	maps.DeleteFunc(seen, func(_ string, at events.Instant) bool { return isLongAgo(at, now) })
	seen[node] = at
	s.seen, s.isChanged = seen, true
}

// all returns the sightings. The caller must not modify the result.
func (s *sightings) all() map[string]events.Instant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen
}

// save writes the file if the sightings have changed.
func (s *sightings) save() error {
	s.mu.Lock()
	seen, isChanged := s.seen, s.isChanged
	s.isChanged = false
	s.mu.Unlock()
	if !isChanged {
		return nil
	}
	return atomicfile.Write(s.file, events.CanonicalOf(seen), 0o600)
}

// isGone reports whether nothing shows that a node has been running within maxAbsence.
func (s *sightings) isGone(node string, life aggregate.Life, now events.Instant) bool {
	return isLongAgo(max(life.Since, s.all()[node]), now)
}

func isLongAgo(at, now events.Instant) bool { return now.Sub(at) > maxAbsence+sightingInterval }
