package recoverytest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A ledger grows on a small disk. Its first warning comes while `archive enable` fits. With less space
// than that, the command changes nothing.
func TestGrowingLogWarnsWhileArchivingFits(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	disk := mountSmallDisk(t, 96)
	r := testnode.NewInDir(t, filepath.Join(disk, "data"), testnode.NewService(t))
	const settings = "disk_reserve: 1MiB\nlimits: {profile: service, log_bytes: 48MiB}\n"
	r.WriteFile("effectd.yaml", settings)
	r.Start()
	r.OpenTask("shop", 1_000_000)
	var findings []wire.Finding
	pace := time.NewTicker(50 * time.Millisecond)
	defer pace.Stop()
	for n := 0; len(findings) == 0; n++ {
		request := testnode.NewChargeRequest("r", fmt.Sprint(n), 1)
		request.Payload = fmt.Appendf(nil, `{"account":"a","amount":1,"note":%q}`, strings.Repeat("x", 30_000))
		_, err := r.TrySubmit(request, wire.WaitTerminal)
		testnode.Must(t, err)
		<-pace.C
		findings = r.Status().Findings
	}
	if findings[0].ID != "archive_space_ends" || findings[0].Remedy != "effectd archive enable" {
		t.Fatalf("the first findings = %+v, want the advice to enable archiving", findings)
	}
	r.Restart()
	testnode.Eventually(t, "the forecast outlasts a restart", func() bool {
		return slices.ContainsFunc(r.Status().Ends, func(e wire.End) bool { return e.Kind == "log_space" })
	})
	r.Stop()

	archive, filler := filepath.Join(t.TempDir(), "archive"), filepath.Join(disk, "filler")
	r.WriteFile("effectd.yaml", settings+"archive: {dir: "+archive+"}\n")
	testnode.Must(t, os.WriteFile(filler, make([]byte, site.FreeDiskSpace(disk)-8<<20), 0o600))
	_, err := offline.EnableArchive(t.Context(), r.Opts)
	if err == nil || !strings.Contains(err.Error(), "not enough disk space") || site.PathExists(archive) || site.PathExists(filepath.Join(r.Dir, "nats.new")) {
		t.Fatalf("EnableArchive on a full disk = %v, want a refusal that creates nothing", err)
	}
	testnode.Must(t, os.Remove(filler))
	_, err = offline.EnableArchive(t.Context(), r.Opts)
	testnode.Must(t, err)
	testnode.Must(t, os.WriteFile(filler, make([]byte, site.FreeDiskSpace(disk)-8<<20), 0o600))
	if m, err := offline.EnableArchive(t.Context(), r.Opts); err != nil || !m.Repeat {
		t.Errorf("a repeated EnableArchive = %+v, %v; want it to need no space", m, err)
	}
	testnode.Must(t, os.Remove(filler))
}
