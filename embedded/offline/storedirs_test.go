package offline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
)

// recoverySteps returns the steps of a recovery as separate functions, so that a test can simulate
// a crash after any of them.
func recoverySteps(s *storeDirs, log string, anchored *events.Digest) []func() error {
	fingerprint := events.DigestBytes([]byte(log))
	return []func() error{
		func() error { return writeStoreFile(s.next, "streams/EFFECTS/log", log) },
		func() error { return s.writeMarker(fingerprint) },
		s.swap,
		func() error { *anchored = fingerprint; return nil },
		func() error { return os.Remove(filepath.Join(s.current, recoveryMarker)) },
	}
}

func writeStoreFile(dir, name, text string) error {
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o600)
}

// Whichever step a recovery crashes at, the next recovery installs the recovered log, keeps the
// queued requests, and archives the damaged store (invariant M10).
func TestRecoveryResumesAfterCrashAtAnyStep(t *testing.T) {
	for crash := range 6 {
		dir := t.TempDir()
		h, err := home.Init(dir, home.InitOptions{Policy: "x", Now: time.Now()}, func(*home.Home) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{"streams/EFFECTS/log": "damaged", "streams/EFFECT_REQUESTS/msgs": "waits"} {
			if err := writeStoreFile(h.NATSDir(), name, text); err != nil {
				t.Fatal(err)
			}
		}
		anchored := events.ZeroDigest
		s, err := prepareStoreDirs(h, anchored)
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range recoverySteps(s, "first", &anchored)[:crash] {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		s, err = prepareStoreDirs(h, anchored)
		if err != nil {
			t.Fatalf("after a crash at %d: %v", crash, err)
		}
		if text, err := os.ReadFile(filepath.Join(s.damagedDir(), "streams/EFFECTS/log")); crash < 4 && (err != nil || string(text) != "damaged") {
			t.Errorf("after a crash at %d the damaged store contains %q: %v", crash, text, err)
		}
		for _, step := range recoverySteps(s, "second", &anchored)[:4] {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.finish(); err != nil {
			t.Fatal(err)
		}
		kept := map[string]bool{}
		names, err := filepath.Glob(h.NATSDir() + "*")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text, err := os.ReadFile(filepath.Join(name, "streams/EFFECTS/log"))
			if err != nil {
				t.Fatal(err)
			}
			if name == h.NATSDir() != (string(text) == "second") || strings.HasSuffix(name, ".new") || site.PathExists(filepath.Join(name, recoveryMarker)) && name == h.NATSDir() {
				t.Errorf("after a crash at %d: %s holds %q", crash, name, text)
			}
			kept[string(text)] = true
		}
		if text, err := os.ReadFile(filepath.Join(h.NATSDir(), "streams/EFFECT_REQUESTS/msgs")); err != nil || string(text) != "waits" {
			t.Errorf("after a crash at %d the queue holds %q: %v", crash, text, err)
		}
		if vouched := crash >= 4; !kept["damaged"] || kept["first"] != vouched {
			t.Errorf("after a crash at %d: kept %v", crash, kept)
		}
	}
}
