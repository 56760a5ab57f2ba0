package recoverytest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// readBackupLength returns the number of entries in a backup, or 0 if it cannot be read.
func readBackupLength(t *testing.T, location string) (entries int) {
	log, err := offline.OpenBackup(t.Context(), location)
	if err != nil {
		return 0
	}
	defer log.Close()
	for ; ; entries++ {
		if _, err := log.Entry(); errors.Is(err, io.EOF) {
			return entries
		} else if err != nil {
			return 0
		}
	}
}

// startLedgerWithBuckets starts a ledger that has its backup and archive in object storage. The
// backup is updated only by archiving and by a shutdown.
func startLedgerWithBuckets(t *testing.T) (a *archivingFixture, backup, segments *s3test.Bucket) {
	t.Helper()
	s := testnode.NewService(t)
	backup, segments = s3test.New(t), s3test.New(t)
	a = &archivingFixture{Fixture: testnode.New(t, s), service: s}
	a.WriteFile("effectd.yaml", "backup: "+backup.URL+"\nbackup_every: 24h\narchive: {dir: "+segments.URL+"}\n")
	a.enableArchive()
	a.Start()
	a.OpenTask("shop", 1_000_000)
	a.sendCharges(1)
	return a, backup, segments
}

func TestArchivingToObjectsResumesAtEveryStep(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a, backup, segments := startLedgerWithBuckets(t)
	a.Opts.Private.FinalBackupTimeout = testnode.WaitTimeout
	for _, step := range []string{"stored", "published", "recorded"} {
		reached := a.injectCrash(step)
		a.Restart()
		a.sendCharges(1)
		if _, err := a.tryArchive(); err == nil || !reached.Load() {
			t.Fatalf("%s: archiving returned %v, want the injected failure", step, err)
		}
		a.Opts.Private.Step = nil
		a.Restart()
		a.sendCharges(1)
		s, size := a.archiveAll(), 0
		for _, body := range segments.Objects("") {
			size += len(body)
		}
		if n := len(segments.Objects("")); int64(n) != 2*s.Segments || int64(size) != s.Bytes {
			t.Fatalf("%s: the bucket has %d objects of %d bytes, want %d of %d", step, n, size, 2*s.Segments, s.Bytes)
		}
	}
	// A backup that is lost is written again from the archive.
	for name := range backup.Objects("log/") {
		if strings.Contains(name, "_1-") {
			backup.Set(name, nil)
		}
	}
	a.Stop()
	if got, want := readBackupLength(t, backup.URL), len(a.exportLog()); got != want {
		t.Fatalf("the backup has %d entries after a shutdown, want %d", got, want)
	}
	if err := os.RemoveAll(a.OpenHome().ProjectionDir()); err != nil {
		t.Fatal(err)
	}
	a.Start()
	a.checkRepeats()

	oldest := slices.Min(slices.Collect(maps.Keys(segments.Objects(""))))
	segments.Set(oldest, nil)
	if reason := a.archiveStatus().Reason; !strings.Contains(reason, segments.URL+"/"+oldest+" is missing") {
		t.Errorf("the archive's status has the reason %q, want the missing segment", reason)
	}

	// The backup does not depend on the archived entries that it already has.
	for name := range segments.Objects("") {
		if strings.HasSuffix(name, ".zst") {
			segments.Set(name, nil)
		}
	}
	before := readBackupLength(t, backup.URL)
	a.Restart()
	a.sendCharges(1)
	a.BackUp()
	a.Stop()
	if got := readBackupLength(t, backup.URL); got <= before+2 {
		t.Errorf("the backup has %d entries after another effect, want more than %d", got, before+2)
	}
}

// While a store fails, the ledger keeps sending and purges nothing.
func TestFailingObjectStoreCausesNoDistrust(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a, backup, segments := startLedgerWithBuckets(t)
	for _, bucket := range []*s3test.Bucket{backup, segments} {
		for _, fault := range []s3test.Fault{s3test.Fail, s3test.Full, s3test.LoseResponse} {
			first := a.archiveAll().FirstSeq
			bucket.Inject(func(method, _ string) s3test.Fault {
				if fault == s3test.Fail || method == http.MethodPut {
					return fault
				}
				return s3test.None
			})
			a.sendCharges(1)
			_, err := a.tryArchive()
			if fault == s3test.LoseResponse && err != nil {
				t.Fatalf("%s: archiving failed although its writes took effect: %v", bucket.URL, err)
			}
			if fault != s3test.LoseResponse && (err == nil || !strings.Contains(err.Error(), bucket.URL) || a.archiveStatus().FirstSeq != first) {
				t.Fatalf("%s, fault %d: archiving returned %v, want an error that names the store, and no purge", bucket.URL, fault, err)
			}
			a.sendCharges(1)
			bucket.Inject(nil)
		}
	}
	a.Restart()
	a.checkRepeats()
	a.sendCharges(1)
	a.BackUp()
	a.Stop()
	if got, want := readBackupLength(t, backup.URL), len(a.exportLog()); got != want {
		t.Fatalf("the backup has %d entries, want %d", got, want)
	}
}

// A node that cannot reach a store at its start waits, and is trusted once the store is back.
func TestUnreachableObjectStoreDelaysTheStart(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a, backup, segments := startLedgerWithBuckets(t)
	a.archiveAll()
	a.Restart()
	for _, bucket := range []*s3test.Bucket{backup, segments} {
		a.Stop()
		bucket.Inject(func(string, string) s3test.Fault { return s3test.Fail })
		a.Start()
		if reason := a.Node.Ready().Reason; !strings.Contains(reason, bucket.URL+" cannot be read") {
			t.Fatalf("the node does not write because %q, want that %s cannot be read", reason, bucket.URL)
		}
		bucket.Inject(nil)
		testnode.Receive(t, "the node stops waiting", a.Node.Done())
		_ = a.Node.Stop(t.Context()) // it reports the request for a restart
		a.Node = nil
		a.Start()
		a.sendCharges(1)
	}
}

// After forget-mark, a node pays during an outage. The backup that returns is required again, and is
// left unchanged if it shows a rollback.
func TestForgottenBackupReturns(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a, backup, _ := startLedgerWithBuckets(t)
	a.BackUp()
	payDuringOutage := func() {
		t.Helper()
		a.Stop()
		backup.Inject(func(string, string) s3test.Fault { return s3test.Fail })
		a.Start()
		if r := a.Node.Ready(); r.Cause != wire.CauseMarkUnreadable || !strings.Contains(r.Reason, "outage") || !strings.Contains(r.Reason, "twice") {
			t.Fatalf("ready = %+v, want forget-mark for an outage, with its risk", r)
		}
		_, err := trust.ForgetMark(a.Dir, "backup")
		testnode.Must(t, err)
		testnode.Receive(t, "the node stops waiting", a.Node.Done())
		_ = a.Node.Stop(t.Context()) // it reports the request for a restart
		a.Node = nil
		a.Start()
		a.sendCharges(1)
	}
	payDuringOutage()
	backup.Inject(nil)
	a.BackUp()
	payDuringOutage()

	newest := slices.Min(slices.Collect(maps.Keys(backup.Objects("log/"))))
	fields := strings.Split(newest, "_")
	fields[3], fields[5] = fmt.Sprint(time.Now().UnixNano()), strings.Repeat("0", 64)+".jsonl.zst" // its time and digest
	backup.Set(newest, nil)
	backup.Set(strings.Join(fields, "_"), []byte("another history"))
	before := backup.Objects("")
	backup.Inject(nil)
	if err := embedded.HooksOf(a.Node).BackUp(t.Context()); err == nil || a.Node.Ready().Trusted {
		t.Errorf("backup = %v, ready = %+v, want a conflict that stops the node", err, a.Node.Ready())
	}
	if a.Stop(); !maps.EqualFunc(backup.Objects(""), before, bytes.Equal) {
		t.Error("the backup has changed, want nothing written to it")
	}
}

// Another copy of the ledger has written an entry that is not the newest one in the backup.
func TestSecondWriterToObjectsCausesDistrust(t *testing.T) {
	t.Parallel()
	a, backup, _ := startLedgerWithBuckets(t)
	a.BackUp()
	name := slices.Min(slices.Collect(maps.Keys(backup.Objects("log/"))))
	a.sendCharges(1)
	a.BackUp()
	a.Restart()
	fields := strings.Split(name, "_")
	fields[3], fields[5] = fmt.Sprint(time.Now().UnixNano()), strings.Repeat("0", 64)+".jsonl.zst" // its time and digest
	foreign := strings.Join(fields, "_")
	backup.Set(foreign, []byte("another history"))
	if _, err := a.tryArchive(); err == nil {
		t.Fatal("archiving succeeded, want its update of the backup to fail")
	}
	backup.Set(foreign, nil)
	a.Restart()
	if ready := a.Node.Ready(); ready.Trusted || !strings.Contains(ready.Reason, "differs from the one recorded by the backup in "+backup.URL) {
		t.Errorf("trusted = %v because %q, want distrust that names the backup", ready.Trusted, ready.Reason)
	}
}

func TestOnlyTheLeaderWritesToObjects(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s, bucket := testnode.NewService(t), s3test.New(t)
	_, first, standby := testnode.StartLeaderAndStandby(t, s)
	a := &archivingFixture{Fixture: first, service: s}
	standby.Stop()
	standby.WriteFile("effectd.yaml", "replicas: 1\nbackup: "+bucket.URL+"\nbackup_every: 10ms\n")
	standby.Start()
	a.sendCharges(3)
	standby.Restart()
	if objects := bucket.Objects(""); len(objects) > 0 {
		t.Fatalf("a standby wrote %v, want nothing", slices.Sorted(maps.Keys(objects)))
	}
	if err := standby.Node.TakeOver(t.Context()); err != nil {
		t.Fatal(err)
	}
	entries := len(a.readWholeLog())
	testnode.Eventually(t, "the new leader writes the backup", func() bool { return readBackupLength(t, bucket.URL) >= entries })
}
