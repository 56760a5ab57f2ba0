package home

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events/client"
)

// If keys/ is not writable, the ledger key is created in the data directory.
func TestLedgerKeyWithReadOnlyKeysDir(t *testing.T) {
	h := newHome(t.TempDir(), "")
	// Create a directory at the temporary path, so that the write fails even for root.
	if err := os.MkdirAll(filepath.Join(h.KeysDir(), "ledger.nk.tmp", "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	first, err := h.LedgerKeyFile()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := h.LedgerKeyFile(); err != nil || again != first || first != filepath.Join(h.Dir(), "ledger.nk") {
		t.Errorf("%s, then %s, %v", first, again, err)
	}
	if _, err := client.ReadKey(first); err != nil {
		t.Error(err)
	}
}
