package archive

import (
	"math"
	"testing"

	"github.com/effectd/effectd/events"
)

// The name of a segment or manifest reads back as it was written, and the newer of two manifests
// comes first in a listing.
func FuzzNames(f *testing.F) {
	f.Add(uint64(0), uint64(0), uint64(0), uint64(999_999_999_999))
	f.Add(uint64(math.MaxInt64), uint64(7), uint64(1_800_000_000_000_000_000), uint64(events.MaxAmount-1))
	f.Fuzz(func(t *testing.T, generationA, firstA, generationB, firstB uint64) {
		manifest := func(generation, first uint64) archiveFile {
			first = 1 + first%uint64(events.MaxAmount)
			return archiveFile{naming{true, events.Instant(generation & math.MaxInt64)}, true, first, min(2*first, uint64(events.MaxAmount)), "0123456789ab"}
		}
		a, b := manifest(generationA, firstA), manifest(generationB, firstB)
		for _, want := range []archiveFile{a, b, plainManifest(a.first), {a.naming, false, a.first, a.last, a.digest}, {naming{}, false, b.first, b.last, b.digest}} {
			if got := parseNames(want.name(), want.name()+".tmp"); len(got) != 1 || got[0] != want {
				t.Errorf("the name %q reads as %+v, want %+v", want.name(), got, want)
			}
		}
		isNewer := a.generation > b.generation || a.generation == b.generation && a.first > b.first
		if got := a.name() < b.name(); got != isNewer {
			t.Errorf("%q sorts before %q: %t, want %t", a.name(), b.name(), got, isNewer)
		}
	})
}
