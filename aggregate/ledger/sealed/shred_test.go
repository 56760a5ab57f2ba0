package sealed

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

func (f *fixture) mustShred(e *aggregate.Effect) {
	f.t.Helper()
	if found, err := f.Shred(f.t.Context(), e, "main/operator", ""); !found || err != nil {
		f.t.Fatalf("Shred = %v, %v, want true", found, err)
	}
}

// readPayloadBlock returns the name and the contents of the payload stream's only block.
func (f *fixture) readPayloadBlock() (name string, contents []byte) {
	f.t.Helper()
	names, _ := filepath.Glob(filepath.Join(f.storeDir, "jetstream", "*", "streams", wire.PayloadStream, "msgs", "*.blk"))
	if len(names) != 1 {
		f.t.Fatalf("blocks = %v, want one", names)
	}
	contents, err := os.ReadFile(names[0])
	if err != nil {
		f.t.Fatal(err)
	}
	return names[0], contents
}

// The open file has the bytes that the file system would otherwise have freed.
func TestShredReplacesTheFileWithoutOverwritingIt(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Config{})
	e := f.submitLetter("shredded")
	f.submitLetter("open") // keeps the block's file
	p, err := f.unseal(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	name, _ := f.readPayloadBlock()
	old, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()

	f.mustShred(e)
	if f.isOnDisk(p.ciphertext) {
		t.Error("the server's files contain the shredded payload, want it erased")
	}
	if freed, err := io.ReadAll(old); err != nil || !bytes.Contains(freed, p.ciphertext) {
		t.Errorf("the replaced file lacks the payload (%v), want it unchanged, as the manual says", err)
	}
}

func TestShredOnEncryptedServerLeavesTheBytes(t *testing.T) {
	t.Parallel()
	f := newFixtureWithServerKey(t, Config{}, "server key")
	e := f.submitLetter("shredded")
	f.submitLetter("open")
	_, before := f.readPayloadBlock()
	f.mustShred(e)
	if _, after := f.readPayloadBlock(); len(before) == 0 || !bytes.HasPrefix(after, before) || f.canOpen(e) {
		t.Errorf("the block of %d bytes has changed, or the payload can be opened; want it only marked as deleted, as the manual says", len(before))
	}
}

func TestShredErasesEveryKeptResponseFromTheFiles(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Config{ResponseKeep: time.Hour})
	shredded, other := newUnprotectedEffect("shredded"), newUnprotectedEffect("other")
	effects := []*aggregate.Effect{shredded, other, shredded}
	var ciphertexts [][]byte
	for _, e := range effects {
		f.storeResponse(e, false, "", "hush")
		f.readStoredResponse(e)
		m, err := f.responses.getLastMessage(t.Context(), responseSubject(e.Tenant, e.ID))
		if err != nil {
			t.Fatal(err)
		}
		ciphertexts = append(ciphertexts, m.Data)
	}
	f.mustShred(shredded)
	for i, e := range effects {
		if got, want := f.isOnDisk(ciphertexts[i]), e == other; got != want {
			t.Errorf("response %d is in the files = %v, want %v", i, got, want)
		}
	}
}
