package recoverytest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
)

// When the `place` setting is configured, the node skips the checks of its machine ID and path. The
// node still respects the tombstone that a move leaves behind.
func TestPlaceSettingDoesNotOverrideTombstone(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.WriteFile("effectd.yaml", "place: prod\n")
	r.Restart()
	r.Stop()
	if _, err := offline.Move(t.Context(), r.Opts, "newhost:/srv/effectd", ""); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "srv")
	if err := os.CopyFS(dir, os.DirFS(r.Dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := embedded.Start(t.Context(), r.Opts); err == nil || !strings.Contains(err.Error(), "newhost") {
		t.Errorf("the old directory starts: %v", err)
	}
	state := testnode.FoldAndCheck(t, r.ReadStoredLog())
	r.Opts.Data, r.Dir = dir, dir
	r.Start()
	if r.Node.Ready().Trusted {
		t.Error("the copy is trusted before the owner confirms it")
	}
	r.Stop()
	confirmed, err := offline.ConfirmPlace(offline.PlaceOptions{Data: dir}, state)
	if err != nil || confirmed.HistoryMissing {
		t.Fatalf("%+v, %v", confirmed, err)
	}
	r.Restart()
	if !r.Node.Ready().Trusted {
		t.Errorf("%+v", r.Node.Ready())
	}
}
