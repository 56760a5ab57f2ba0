package anchor

import (
	"crypto/sha256"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/events"
)

// A slot that was written by a newer version of effectd may contain the latest mark, so the anchor
// must not fall back to the other slot.
func TestSlotFromNewerVersionIsNotSkipped(t *testing.T) {
	fs := vfs.NewMem()
	if err := Create(fs, "anchor", newTestMark(5)); err != nil {
		t.Fatal(err)
	}
	f, err := fs.OpenReadWrite("anchor/anchor", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	text := `{"v":2,"place":"x"}`
	text += strings.Repeat(" ", slotSize-checksumSize-len(text))
	sum := sha256.Sum256([]byte(text))
	if _, err := f.WriteAt(append(sum[:], text...), slotSize); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(fs, "anchor"); !errors.Is(err, events.ErrNewer) {
		t.Errorf("read: %v", err)
	}
	if _, err := Open(fs, "anchor"); !errors.Is(err, events.ErrNewer) {
		t.Errorf("opened: %v", err)
	}
}
