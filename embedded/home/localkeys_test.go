package home

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMetricsTokenNeedsNoWritableKeysDir(t *testing.T) {
	h, mounted := newHome(t.TempDir(), ""), filepath.Join(t.TempDir(), "mounted")
	// Not even root can write through a dangling link.
	if err := os.Symlink(mounted, h.KeysDir()); err != nil {
		t.Fatal(err)
	}
	if _, err := Token(h.MetricsTokenFile()); err != nil {
		t.Fatalf("error = %v, want the token to be stored outside of keys/", err)
	}
	if err := os.Mkdir(mounted, 0o700); err != nil {
		t.Fatal(err)
	}
	supplied, err := Token(filepath.Join(mounted, "metrics.token"))
	if got, _ := Token(h.MetricsTokenFile()); err != nil || got != supplied {
		t.Errorf("token = %q, want %q from keys/ (%v)", got, supplied, err)
	}
}
