package recoverytest

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// While the archive's disk is full, no entries are purged from the log, and the ledger keeps
// working (invariant M11).
func TestFullArchiveDiskPreventsPurge(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	runOnEachServerKind(t, tiertest.Soak, func(t *testing.T, create func() *archivingFixture) {
		disk := mountSmallDisk(t, 8)
		a := create()
		a.archive = disk
		a.WriteFile("effectd.yaml", "replicas: 1\narchive: {dir: "+disk+"}\n")
		a.enableArchive()
		a.Start()
		before := a.archiveAll()
		a.sendCharges(1)
		freeSpace := fillDisk(t, disk)
		_, err := a.tryArchive()
		if s := a.archiveStatus(); err == nil || !strings.Contains(s.Reason, "no space") || s.FirstSeq != before.FirstSeq {
			t.Fatalf("%+v, %v", s, err)
		}
		a.sendCharges(1)
		freeSpace()
		a.archiveAll()
		a.checkRepeats()
		a.readWholeLog()
	})
}
