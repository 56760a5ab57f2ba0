package spool

import (
	"encoding/json/v2"
	"errors"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// An intact record that was written by a later version of effectd is reported as newer. A record
// whose version number has merely been corrupted is not mistaken for a newer one.
func TestRecordFromLaterVersionIsDetected(t *testing.T) {
	_, body, err := encodeRecord(testRecord(1))
	if err != nil {
		t.Fatal(err)
	}
	later := map[string]any{}
	if err := json.Unmarshal(body, &later); err != nil {
		t.Fatal(err)
	}
	delete(later, "checksum")
	later["v"], later["more"] = events.Format+1, "x"
	later["checksum"] = events.DigestOf(later)
	name := recordFileName(testRecord(1).EffectID)
	if _, err := decodeRecord(name, events.CanonicalOf(later)); !errors.Is(err, events.ErrNewer) {
		t.Errorf("intact record: %v", err)
	}
	flipped := strings.Replace(string(body), `"v":1`, `"v":9`, 1)
	if _, err := decodeRecord(name, []byte(flipped)); err == nil || errors.Is(err, events.ErrNewer) {
		t.Errorf("corrupted version: %v", err)
	}
	mem := newMemFS(t)
	mustOpen(t, mem, 1<<20)
	writeFile(t, mem, name, string(events.CanonicalOf(later)))
	if _, damaged, err := mustOpen(t, mem, 1<<20).All(); err != nil || len(damaged) != 1 || !damaged[0].Newer {
		t.Errorf("%v, %v", damaged, err)
	}
}
