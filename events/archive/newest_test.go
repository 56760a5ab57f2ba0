package archive

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func createFiles(t testing.TB, names []string) (dir string) {
	dir = t.TempDir()
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// The shortcut to the newest manifest does not change the order of the manifests.
func TestNewestManifestsFollowTheListing(t *testing.T) {
	plain := []string{plainManifest(1).name(), plainManifest(999_999_999_999).name(), plainManifest(1_000_000_000_000).name(),
		archiveFile{naming{}, false, 2_000_000_000_000, 2_000_000_000_001, "0123456789ab"}.name(), "copy of the newest.manifest.json"}
	ranked := archiveFile{naming{true, 7}, true, 3_000_000_000_000, 3_000_000_000_001, "0123456789ab"}.name()
	for _, names := range [][]string{nil, {"lost+found"}, plain, append(plain, ranked)} {
		dir := createFiles(t, names)
		listed, err := listFiles(dir)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := HasSegments(dir); err != nil || got != (len(listed) > 0) {
			t.Errorf("%q: HasSegments = %t, %v; want %t", names, got, err, len(listed) > 0)
		}
		var got []archiveFile
		for f, err := range newestManifests(dir) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, f)
		}
		if want := slices.DeleteFunc(listed, func(f archiveFile) bool { return !f.isManifest }); !slices.Equal(got, want) {
			t.Errorf("%q: manifests = %+v, want %+v", names, got, want)
		}
	}
}

// BenchmarkNewestManifest compares the search that a node repeats with a full listing, in a directory
// with a year of hourly segments.
func BenchmarkNewestManifest(b *testing.B) {
	var names []string
	for hour := range uint64(365 * 24) {
		names = append(names, plainManifest(hour+1).name(), archiveFile{naming{}, false, hour + 1, hour + 1, "0123456789ab"}.name())
	}
	dir := createFiles(b, names)
	for name, search := range map[string]func(string) ([]archiveFile, error){"newest": findNewestManifests, "listing": listFiles} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if found, err := search(dir); err != nil || len(found) == 0 {
					b.Fatalf("found %d files, %v; want some", len(found), err)
				}
			}
		})
	}
}
