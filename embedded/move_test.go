package embedded_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
)

// When the `place` setting is configured, the node skips the checks of its machine ID and path. The
// node still respects the tombstone that a move leaves behind.
func TestPlaceSettingDoesNotOverrideTombstone(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	r.writeFile("effectd.yaml", "place: prod\n")
	r.restart()
	r.stop()
	if _, err := embedded.Move(t.Context(), r.opts, "newhost:/srv/effectd", ""); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "srv")
	if err := os.CopyFS(dir, os.DirFS(r.dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := embedded.Start(t.Context(), r.opts); err == nil || !strings.Contains(err.Error(), "newhost") {
		t.Errorf("the old directory starts: %v", err)
	}
	state := foldAndCheck(t, r.readStoredLog())
	r.opts.Data, r.dir = dir, dir
	r.start()
	if r.node.Ready().Trusted {
		t.Error("the copy is trusted before the owner confirms it")
	}
	r.stop()
	confirmed, err := embedded.ConfirmPlace(embedded.PlaceOptions{Data: dir}, state)
	if err != nil || confirmed.HistoryMissing {
		t.Fatalf("%+v, %v", confirmed, err)
	}
	r.restart()
	if !r.node.Ready().Trusted {
		t.Errorf("%+v", r.node.Ready())
	}
}
