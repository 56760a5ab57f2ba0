package archive

import (
	"bytes"
	"os"
	"testing"

	"github.com/effectd/effectd/events"
)

// A segment can be read only with the exact manifest that was signed for it.
func FuzzManifest(f *testing.F) {
	f.Add(uint16(0), uint8(0), []byte{})
	f.Add(uint16(9), uint8(1), []byte("2"))
	f.Add(uint16(0), uint8(255), []byte(`{"frames":[{"bytes":-1}],`))
	f.Fuzz(func(t *testing.T, at uint16, cut uint8, with []byte) {
		key, log := newKey(t), newTestLog("L", 3, 10)
		dir := t.TempDir()
		m, err := storeSegment(t, dir, events.Archived{}, log).Publish(key, nil)
		if err != nil {
			t.Fatal(err)
		}
		intact := readFile(t, m.path(dir))
		start := int(at) % len(intact)
		changed := bytes.Join([][]byte{intact[:start], intact[min(start+int(cut), len(intact)):]}, with)
		if err := os.WriteFile(m.path(dir), changed, 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := readSegments(dir, key)
		if isIntact := bytes.Equal(changed, intact); (err == nil) != isIntact {
			t.Fatalf("reading the manifest %q: error = %v, want success: %t", changed, err, isIntact)
		}
		if err == nil {
			checkEntries(t, got, log)
		}
	})
}
