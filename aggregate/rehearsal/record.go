package rehearsal

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events"
)

// isRecording makes [Reenact] decide in the old format, and append the log to testdata/logs/TEST.jsonl.
var isRecording = os.Getenv("EFFECTD_RECORD") != ""

var recordings sync.Mutex

func record(t testing.TB, name string, format int) *World {
	w := NewInFormat(format)
	t.Cleanup(func() { Record(t, name, w.Entries) })
	return w
}

// Record appends the entries that precede the upgrade to the test's recordings.
func Record(t testing.TB, name string, entries []events.Stored) {
	text := []byte("# " + name + "\n")
	for _, e := range entries {
		if e.V < events.NewestLogFormat {
			text = append(append(text, e.Body...), '\n')
		}
	}
	recordings.Lock()
	defer recordings.Unlock()
	test, _, _ := strings.Cut(t.Name(), "/")
	_ = os.MkdirAll(filepath.Join("testdata", "logs"), 0o755)
	f, err := os.OpenFile(filepath.Join("testdata", "logs", test+".jsonl"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(text); err != nil {
		t.Fatal(err)
	}
}
