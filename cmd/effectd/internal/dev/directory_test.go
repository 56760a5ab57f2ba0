package dev

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
)

func TestAnotherUsersDirectoryIsNotDiscovered(t *testing.T) {
	data, owner := t.TempDir(), cmp.Or(os.Getuid(), 1)
	if err := os.Chown(data, owner, -1); err != nil {
		t.Skipf("cannot give the directory an owner other than root: %v", err)
	}
	for _, start := range []string{data, filepath.Join(filepath.Dir(data), "below", filepath.Base(data))} {
		if got, err := discoverAs(owner, start); got != data {
			t.Errorf("the owner finds %q, %v; want %s", got, err, data)
		}
		if got, err := discoverAs(owner+1, start); err == nil {
			t.Errorf("another user finds %s, want an error", got)
		}
	}
}
