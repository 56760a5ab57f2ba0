package embedded

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/nodefile"
)

// Releasing a directory runs the closers in reverse order and then unlocks the directory. Even if
// one closer fails, the others run and node.json is removed.
func TestReleaseRunsAllClosersAndUnlocksDirectory(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	if _, err := Init(t.Context(), InitOptions{Data: data}); err != nil {
		t.Fatal(err)
	}
	opts := site.WithDefaults(site.Options{Data: data})
	d, err := site.OpenDirectory(opts)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(data, nodefile.Name), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("close failed")
	var closed []int
	for i := range 3 {
		d.OnRelease(func(context.Context) error {
			closed = append(closed, i)
			if _, err := site.OpenDirectory(opts); err == nil {
				t.Error("the directory was unlocked before all closers ran")
			}
			return broken
		})
	}
	if err := d.Release(t.Context()); !errors.Is(err, broken) {
		t.Errorf("release did not return the closer's error: %v", err)
	}
	if !slices.Equal(closed, []int{2, 1, 0}) {
		t.Errorf("closed in the order %v", closed)
	}
	if _, err := os.Stat(filepath.Join(data, nodefile.Name)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("node.json: %v", err)
	}
	again, err := site.OpenDirectory(opts)
	if err != nil {
		t.Fatal(err)
	}
	if err := again.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
