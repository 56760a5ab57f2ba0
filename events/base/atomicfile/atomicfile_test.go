package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestReplaceIsAtomic(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	check := func(want string) {
		t.Helper()
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("content %q, %v; want %q", got, err, want)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("file info %v, %v; want mode 0600", info, err)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
			t.Errorf("the directory contains %v, %v", files, err)
		}
	}
	if err := os.WriteFile(path+".tmp", []byte("left by a crash"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Write(path, []byte("first"), 0o600); err != nil {
		t.Fatal(err)
	}
	check("first")

	failure := errors.New("injected")
	err := Replace(path, 0o600, func(f *os.File) error {
		_, err := f.WriteString("partial")
		return errors.Join(err, failure)
	})
	if !errors.Is(err, failure) {
		t.Errorf("Replace returned %v", err)
	}
	check("first")
}
